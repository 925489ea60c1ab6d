//! The jobs of a partition that may be running, retrying or blocked, for the list by state. None of this reads the log.

use std::collections::BTreeSet;

use hqueue_delivery::{Listing, Selection};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredMessage;
use tokio::time::Instant;

use super::Commands;
use crate::subscription::worker::progress::keeper::Keeper;

impl Commands<'_> {
    /// The messages that are in calls, in no order.
    pub fn in_calls(&self) -> Vec<MessageId> {
        self.0.state.lock_if_awake().map(|state| state.delivery.details().in_calls().collect()).unwrap_or_default()
    }

    /// The first jobs from `from` on that have failed, or with `only_blocked` wait for an operator. The search ends after `enough` of them
    /// or at the deadline, and then also returns the id from which there may be others. Returns `None` if the record cannot be read.
    pub async fn set_back(
        &self,
        selection: Selection,
        only_blocked: bool,
        from: MessageId,
        enough: usize,
        deadline: Option<Instant>,
    ) -> Option<(BTreeSet<MessageId>, Option<MessageId>)> {
        let listing = if only_blocked { Listing::Blocked } else { Listing::SetBack };
        let mut census = {
            let state = self.0.lock();
            state.delivery.report().phase.uses_record().then_some(())?;
            state.delivery.details().census_of(vec![selection], listing, MessageId::MAX)
        };
        census.skip_to(from);
        let mut found = BTreeSet::new();
        loop {
            if let Some(query) = census.next_scan() {
                census.add(&Keeper::new(self.0).await.peek(query).await?).ok()?;
            }
            for ids in census.take_listed() {
                let all = std::iter::successors(Some(*ids.start()), |id| (id < ids.end()).then(|| id.successor()));
                found.extend(all.filter(|id| *id >= from));
            }
            let Some(end) = census.scanned_to() else { return Some((found, None)) };
            if end > from && (found.range(..end).count() >= enough || deadline.is_some_and(|deadline| Instant::now() >= deadline))
            {
                return Some((found, Some(end)));
            }
            tokio::task::yield_now().await;
        }
    }

    /// The jobs from `from` on whose latest failures are still in memory. Once a command has ended its wait, a job's lane no longer shows
    /// that it has failed.
    pub fn recently_failed(&self, from: MessageId) -> impl Iterator<Item = MessageId> {
        let from = from.max(self.0.checkpoint().id.successor());
        self.0.context.reporter.calls.last_failed_runs(self.0.partition(), |id| id >= from).into_keys()
    }

    /// What memory alone says about a message: whether it is finished or cancelled, or `None` if that would take the record.
    pub fn has_ended(&self, message: &StoredMessage<'_>) -> Option<bool> {
        let state = match self.0.state.lock_if_awake() {
            Ok(state) => state,
            Err(checkpoint) => return Some(message.id <= checkpoint.id),
        };
        let details = state.delivery.details();
        let report = details.message(message.id, Some(message), false, Instant::now());
        if report.is_finished || details.is_cancelled(message.id, Some(message)) {
            Some(true)
        } else {
            (!report.is_in_doubt && state.delivery.report().phase.uses_record()).then_some(false)
        }
    }

    /// No later message is finished.
    pub fn read_to(&self) -> MessageId {
        match self.0.state.lock_if_awake() {
            Ok(state) if state.delivery.report().phase.uses_record() && state.delivery.report().finished_unread == 0 => {
                state.delivery.report().read_position.id
            }
            Ok(_) => MessageId::MAX.predecessor(),
            Err(checkpoint) => checkpoint.id,
        }
    }

    /// Whether a seek may have made this message run again, so that its history can be about an earlier run.
    pub fn may_be_replayed(&self, id: MessageId) -> bool {
        self.0.state.checkpoint().past().replayed.is_some_and(|replayed| (replayed.from..=replayed.at).contains(&id.timestamp))
    }
}
