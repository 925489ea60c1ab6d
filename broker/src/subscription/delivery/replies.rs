//! Applies a consumer's reply to the messages of its call.

use std::time::Duration;

use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

use super::event::{CallId, Effect, Reply};
use super::ordering::OrderingPolicy;
use super::pending::Pending;
use super::poison::Poison;
use super::probe::Probe;
use super::retry::RetryState;
use super::run::{History, MessageState, Run};

/// The parts of the state machine that a reply can change.
#[derive(Debug)]
pub struct Replies<'a> {
    pub policy: OrderingPolicy,
    pub pending: &'a mut Pending,
    pub retry: &'a mut RetryState,
    pub probe: &'a mut Probe,
    pub poison: &'a mut Poison,
}

impl Replies<'_> {
    /// `history` is that of the call's first message.
    pub fn apply(
        &mut self,
        call: CallId,
        history: History,
        reply: Reply,
        ids: &[MessageId],
        error: &str,
        now: Instant,
    ) -> Option<Effect> {
        let in_call = move |run: &Run| run.state == MessageState::InFlight(call);
        let mut effect = None;
        if matches!(reply, Reply::Busy { .. } | Reply::Deferred(_) | Reply::Failed(_)) {
            self.probe.on_failure(|n| now + self.retry.outage_delay(n));
        }
        // What becomes of the messages that are still in flight after the reply has been applied.
        let (state, history) = match reply {
            Reply::All => {
                self.retry.on_success(history);
                self.probe.on_success();
                self.pending.finish(in_call);
                return None;
            }
            Reply::First(count) => {
                self.finish_first(call, count, ids);
                (MessageState::Ready, History::Clean)
            }
            Reply::Busy { has_evidence } => self.defer(ids, has_evidence, now).unwrap_or((MessageState::Ready, History::Clean)),
            Reply::Deferred(Duration::ZERO) if ids.len() > 1 => {
                self.retry.search_again();
                (MessageState::Ready, History::Suspect)
            }
            Reply::Deferred(wait) => {
                self.pending.isolate_first(ids).into_iter().for_each(|run| run.postpone(wait, now));
                (MessageState::Ready, History::Clean)
            }
            Reply::Rejected | Reply::Failed(_) => {
                effect = self.fail_first(reply, ids, error, now);
                (MessageState::Ready, if reply == Reply::Rejected { History::Clean } else { History::Suspect })
            }
            Reply::Inconclusive => (MessageState::Ready, History::Clean),
        };
        for run in self.pending.runs_mut() {
            if in_call(run) {
                (run.state, run.history) = (state, run.history.max(history));
            }
            if run.trouble.as_ref().is_some_and(|trouble| trouble.must_skip) {
                self.poison.skip(run);
            }
        }
        effect
    }

    pub fn finish_first(&mut self, call: CallId, count: u32, ids: &[MessageId]) {
        let in_call = |run: &Run| run.state == MessageState::InFlight(call);
        if self.pending.runs().iter().any(in_call) {
            self.retry.reset();
            self.probe.on_success();
            self.pending.split_call(ids, count);
            self.pending.finish(|run| in_call(run) && ids.get(count as usize).is_some_and(|next| run.last < *next));
        }
    }

    /// Applies a busy reply. It may be about one message, so a batch that keeps getting it is split if the others could overtake.
    fn defer(&mut self, ids: &[MessageId], has_evidence: bool, now: Instant) -> Option<(MessageState, History)> {
        let run = self.pending.isolate_first(ids)?;
        let trouble = run.trouble.get_or_insert_default();
        let backoff = self.retry.on_busy(trouble, has_evidence, now);
        if !self.policy.allows_overtaking() || (trouble.deferrals == 1 && run.history != History::Suspect) {
            return Some((backoff, History::Deferred));
        }
        self.retry.isolate(trouble);
        Some((backoff, History::Suspect))
    }

    /// Applies a failure to the first message of a call. Unless rejected, a message is only poison once it has failed alone.
    fn fail_first(&mut self, reply: Reply, ids: &[MessageId], error: &str, now: Instant) -> Option<Effect> {
        let run = self.pending.isolate_first(ids)?;
        run.history = History::Suspect;
        let trouble = run.trouble.get_or_insert_default();
        if let Reply::Failed(failure) = reply {
            run.state = self.retry.on_failure(trouble, failure, now);
            if !failure.is_attempt || ids.len() > 1 || trouble.attempts < self.poison.max_attempts {
                return None;
            }
        } else {
            trouble.attempts = trouble.attempts.saturating_add(1);
        }
        self.poison.give_up(run, reply == Reply::Rejected, error)
    }
}
