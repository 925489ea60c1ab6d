//! The results of calls that have outlasted a handover, as the former owner stores them for the next.
//!
//! ```text
//! {"token": 7, "calls": [{"runs": [[1700000000000, 3, 2], [5, 0, 1]], "attempt": 1, "end": "consumed"}]}
//! ```
//!
//! A run is the distance from the previous run's timestamp, the first sequence number, and a count.

use std::sync::Arc;
use std::time::Duration;

use hqueue_coordination::MAX_PAYLOAD_BYTES;
use hqueue_delivery::{CallId, Failure, Finished, IdRun, Proof, Reply};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::text::start_and_end;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::subscription::worker::state::WorkerState;

/// As much of an error's start as the list of attempts shows.
const ERROR_START_CHARS: usize = 300;

/// The calls that were in flight on this broker at a handover.
#[derive(Debug)]
pub(super) struct Outlasting {
    pub(super) results: CallResults,
    pub(super) call_ended: Arc<Notify>,
    /// The node for which the next owner waits has been created.
    pub(super) is_announced: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct CallResults {
    pub(super) token: u64,
    /// In the order in which they ended.
    pub(super) calls: Vec<CallEnd>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct CallEnd {
    runs: Vec<(i64, i16, u16)>,
    /// The number of a failed attempt, so that it is counted only once. Otherwise 0.
    attempt: u32,
    end: End,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    error: String,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum End {
    Consumed,
    Rejected,
    Deferred { ms: u64 },
    Busy { has_evidence: bool },
    Failed { is_attempt: bool, has_evidence: bool, is_outage: bool, is_crash: bool },
}

impl CallResults {
    /// Leaves out a reply after which the messages are simply sent again. `attempts` are those before this call.
    pub fn add(&mut self, ids: &[MessageId], attempts: u32, reply: Reply, error: &str) {
        let end = match reply {
            Reply::All | Reply::First(_) => End::Consumed,
            Reply::Rejected => End::Rejected,
            Reply::Deferred(wait) => End::Deferred { ms: wait.as_millis().try_into().unwrap_or(u64::MAX) },
            Reply::Busy { has_evidence } => End::Busy { has_evidence },
            Reply::Failed(Failure { is_attempt, has_evidence, is_outage, is_crash, .. }) => {
                End::Failed { is_attempt, has_evidence, is_outage, is_crash }
            }
            _ => return,
        };
        let count = if let Reply::First(count) = reply { count as usize } else { ids.len() };
        let mut runs: Vec<(i64, i16, u16)> = Vec::new();
        let mut timestamp = 0;
        for id in ids.iter().take(count) {
            match runs.last_mut() {
                Some((_, first, count))
                    if id.timestamp == timestamp && first.checked_add_unsigned(*count) == Some(id.sequence) =>
                {
                    *count += 1;
                }
                _ => runs.push((id.timestamp - timestamp, id.sequence, 1)),
            }
            timestamp = id.timestamp;
        }
        let attempt = if matches!(end, End::Failed { .. }) { attempts.saturating_add(1) } else { 0 };
        let start_bytes = error.chars().take(ERROR_START_CHARS).map(char::len_utf8).sum();
        self.calls.push(CallEnd { runs, attempt, end, error: start_and_end(error, start_bytes).into_owned() });
    }

    /// The last results are left out if the node cannot hold them, so their messages are sent again.
    pub(super) fn into_payload(mut self) -> Vec<u8> {
        loop {
            let payload = serde_json::to_vec(&self).unwrap_or_default();
            if payload.len() <= MAX_PAYLOAD_BYTES {
                return payload;
            }
            self.calls.truncate(self.calls.len() * MAX_PAYLOAD_BYTES / payload.len());
        }
    }

    pub(super) fn finished(&self) -> Vec<Arc<Finished>> {
        self.calls.iter().filter_map(|call| call.finished(self.token)).map(Arc::new).collect()
    }

    /// An invalid node has no results.
    pub(super) fn from_payload(payload: &[u8]) -> Self {
        serde_json::from_slice(payload).unwrap_or_default()
    }
}

impl CallEnd {
    /// Returns `None` if the node was edited, and has ids that cannot exist.
    fn finished(&self, token: u64) -> Option<Finished> {
        let mut runs = Vec::new();
        let mut timestamp = 0_i64;
        for &(distance, first, count) in &self.runs {
            timestamp = timestamp.checked_add(distance)?;
            runs.push(IdRun::new(timestamp, first, count)?);
        }
        Some(Finished::new(Proof::Token(token), runs, hqueue_delivery::End::Reply(self.reply()), self.attempt, &self.error))
    }

    const fn reply(&self) -> Reply {
        match self.end {
            End::Consumed => Reply::All,
            End::Rejected => Reply::Rejected,
            End::Deferred { ms } => Reply::Deferred(Duration::from_millis(ms)),
            End::Busy { has_evidence } => Reply::Busy { has_evidence },
            End::Failed { is_attempt, has_evidence, is_outage, is_crash } => {
                Reply::Failed(Failure { is_attempt, has_evidence, is_outage, is_spared: false, is_crash, retry_after: None })
            }
        }
    }
}

/// Where to note the result of a call, if the partition's next owner has to apply it.
pub fn for_next_owner(state: &mut WorkerState, call: CallId) -> Option<&mut CallResults> {
    state.takeover.outlasting.as_ref()?;
    let is_delivery = state.calls().get(call).is_some_and(|flight| !flight.is_redelivery);
    let is_current = call > state.delivery.report().obsolete_to;
    state.takeover.outlasting.as_mut().filter(|_| is_delivery && is_current).map(|own| &mut own.results)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_consumed_part_of_a_call_is_stored() {
        let ids = [(100, 3), (100, 4), (100, 6), (105, 7), (105, 8)].map(|(time, sequence)| MessageId::new(time, sequence));
        let mut results = CallResults { token: 7, ..CallResults::default() };
        results.add(&ids, 2, Reply::First(4), "");
        results.add(&ids, 2, Reply::Inconclusive, "");
        let payload = String::from_utf8(results.into_payload()).unwrap();
        assert_eq!(payload, r#"{"token":7,"calls":[{"runs":[[100,3,2],[0,6,1],[5,7,1]],"attempt":0,"end":"consumed"}]}"#);
        let finished = CallResults::from_payload(payload.as_bytes()).finished().remove(0);
        assert_eq!((ids.map(|id| finished.contains(id)), finished.messages()), ([true, true, true, true, false], 4));
    }

    #[test]
    fn the_earliest_results_are_kept_if_the_node_is_too_small() {
        let mut results = CallResults::default();
        for time in 0..5000 {
            results.add(&[MessageId::new(time, 0)], 0, Reply::All, "");
        }
        let calls = CallResults::from_payload(&results.into_payload()).finished();
        assert!((1000..5000).contains(&calls.len()));
        assert!(calls.iter().zip(0..).all(|(call, time)| call.messages() == 1 && call.contains(MessageId::new(time, 0))));
    }
}
