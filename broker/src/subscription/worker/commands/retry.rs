//! A partition's part in `retry`: it runs the attempts that the owner of the dead letters offers, and ends the wait of a retrying job.

use std::time::Duration;

use hqueue_delivery::MessageState;
use hqueue_delivery::{Event, RetryOffer, RetryProgress, TopicId};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredMessage;
use tokio::time::{Instant, timeout};

use super::Commands;
use crate::subscription::letter::Resolution;
use crate::subscription::report::{Mover, What};
use crate::subscription::worker::progress::{self, keeper};
use crate::subscription::worker::state::WorkerState;

/// The answer to a stored letter is on its way, and takes no longer than this.
const LETTER_PATIENCE: Duration = Duration::from_secs(1);

impl Commands<'_> {
    /// Makes or renews the offers, and says how far each has come. An offer that is not renewed for a few seconds is dropped.
    pub async fn offer_retries(&self, offers: Vec<RetryOffer>) -> Vec<RetryProgress> {
        let worker = self.0;
        let can_call = worker.context.may_call(worker.partition());
        let roster = worker.context.roster.lock().clone();
        let is_unserved = |offer: &RetryOffer| {
            let message = offer.message.as_ref().and_then(|slice| slice.messages().flatten().next());
            message
                .zip(roster.as_ref())
                .is_some_and(|(message, roster)| roster.why_unserved(TopicId::of(message.topic)).is_some())
        };
        let progress: Vec<_> = worker.update(|state| {
            let is_stopped = !can_call || state.is_closed() || state.is_stopped();
            // A letter that is stored after the retry has succeeded would make the job dead again.
            let may_add = |offer: &RetryOffer| {
                !is_stopped
                    && !is_unserved(offer)
                    && !self.may_run_elsewhere(state, offer.id)
                    && !awaits_letter(state, offer.id)
                    && !is_outdated(state, offer)
            };
            let without_message = |offer: &RetryOffer| RetryOffer::new(offer.id, offer.retry, None);
            let admitted: Vec<_> =
                offers.iter().map(|offer| if may_add(offer) { offer.clone() } else { without_message(offer) }).collect();
            state.handle(Event::RetriesOffered(&admitted));
            let details = state.delivery.details();
            let progress_of = |offer: &RetryOffer| match details.retried(offer.id, offer.retry) {
                RetryProgress::Absent if is_stopped || is_unserved(offer) => RetryProgress::Untried,
                progress => progress,
            };
            let progress: Vec<_> = offers.iter().map(progress_of).collect();
            let untried = offers
                .iter()
                .zip(&progress)
                .filter(|(_, progress)| matches!(progress, RetryProgress::Untried | RetryProgress::KeyWaits(_)));
            state.handle(Event::ResultsTaken(&untried.map(|(offer, _)| offer.id).collect::<Vec<_>>()));
            progress
        });
        // The caller removes the accepted letters, so their successes have to survive a crash.
        if progress.contains(&RetryProgress::Accepted) {
            worker.context.reporter.calls.store().await;
        }
        progress
    }

    /// The former owner may be running this very job, or have left it running on a worker that has yet to return.
    fn may_run_elsewhere(&self, state: &WorkerState, id: MessageId) -> bool {
        let may_return = state.takeover.age() < self.0.context.options().worker_timeout();
        state.awaits_former_owner() || (may_return && state.delivery.hold().lists_any_redrive(id))
    }

    /// Keeps these retries from starting for a while. Returns for each whether it has succeeded, or may still do so.
    pub fn stop_retries(&self, ids: &[MessageId]) -> Vec<bool> {
        self.0.update(|state| {
            state.handle(Event::RetriesWithdrawn { ids, interrupts: false });
            let details = state.delivery.details();
            let may_succeed = |id: &MessageId| {
                details.is_redriving(*id) || details.redriven(*id) == Some(Ok(())) || self.may_run_elsewhere(state, *id)
            };
            ids.iter().map(may_succeed).collect()
        })
    }

    /// Follows the removal of these jobs' pending letters by a cancellation.
    pub async fn withdraw_retries(&self, ids: &[MessageId]) {
        let worker = self.0;
        worker.update(|state| {
            let details = state.delivery.details();
            let mut cancelled: Vec<_> = ids.iter().filter(|id| details.redriven(**id) != Some(Ok(()))).collect();
            cancelled.sort_unstable();
            if !cancelled.is_empty() {
                let ids = cancelled.into_iter().map(|id| *id..=*id).collect();
                worker.context.note(worker.partition(), What::Skipped { by: Mover::Cancel, ids });
            }
            state.handle(Event::RetriesWithdrawn { ids, interrupts: false });
        });
        // The list of skipped jobs finds them only through the history.
        worker.context.reporter.calls.store().await;
    }

    /// Whether the job's letter is offered or running here.
    pub fn has_redrive_of(&self, id: MessageId) -> bool {
        self.0.lock().delivery.details().is_offered_as_letter(id)
    }

    /// Like [`confirm`](Self::confirm), once these jobs, whose letters are stored, have left their lanes.
    pub async fn confirm_dead(&self, ids: &[MessageId]) -> bool {
        self.await_letters(ids).await && self.confirm().await
    }

    /// Waits briefly until no letter is being written for these jobs, and returns whether that has happened.
    pub(super) async fn await_letters(&self, ids: &[MessageId]) -> bool {
        let have_left = self.0.until(|state| !ids.iter().any(|id| awaits_letter(state, *id)));
        timeout(LETTER_PATIENCE, have_left).await.is_ok()
    }

    /// Stores the partition's progress and waits, and returns whether a restart would know of them. It writes only what has changed.
    pub async fn confirm(&self) -> bool {
        keeper::confirm(self.0).await && (self.0.state.checkpoint().is_clean() || progress::store_checkpoint(self.0).await)
    }
}

fn awaits_letter(state: &WorkerState, id: MessageId) -> bool {
    state.delivery.details().state_of(id) == Some(MessageState::DeadLettering)
}

/// Whether the letter is going to be removed: a crash or a replay has made its job unfinished again, which has been cancelled or has
/// succeeded since.
fn is_outdated(state: &WorkerState, offer: &RetryOffer) -> bool {
    let message = offer.message.as_ref().and_then(|slice| slice.messages().flatten().next());
    message.is_some_and(|message| {
        state.letters.awaits_removal(offer.id, Resolution::Accepted) || is_letter_of_cancelled(state, &message)
    })
}

/// Whether this letter's job was unfinished again when it was cancelled, so that the letter must not run before it is removed.
pub(super) fn is_letter_of_cancelled(state: &WorkerState, message: &StoredMessage<'_>) -> bool {
    let details = state.delivery.details();
    if state.letters.awaits_removal(message.id, Resolution::Cancelled) {
        return true;
    } else if !details.is_cancelled(message.id, Some(message)) {
        return false;
    }
    // A selection also covers the jobs that are really dead, whose letters must not wait for a record that nobody loads.
    let report = details.message(message.id, Some(message), false, Instant::now());
    !report.is_finished && (!report.is_in_doubt || state.delivery.hold().may_hear_of(message.id))
}
