//! Sends dead letters or finished messages once more, for `dlq redrive` and `resend`.

use std::time::Duration;

use hqueue_delivery::Event;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use tokio::time::Instant;

use super::Commands;
use super::retry::is_letter_of_cancelled;
use crate::subscription::outcome::Unaccepted;
use crate::subscription::worker::state::WorkerState;

/// How long redelivered messages wait for an endpoint that does not answer. It is well below a client's timeout of 30 s.
pub const REDELIVERY_PATIENCE: Duration = Duration::from_secs(10);
pub const NO_ANSWER: &str = "the subscriber does not answer";
/// How long a redrive waits before it is told to ask again about letters that are running or waiting.
const REDELIVERY_POLL: Duration = Duration::from_secs(1);

/// What has become of the messages of an [offer](Commands::offer).
#[derive(Debug)]
pub struct Offered {
    /// The messages that have a result. A failure is reported only once.
    pub results: Vec<(MessageId, Result<(), Unaccepted>)>,
    /// The others are in a call, or wait for a time or for their turn at a working endpoint.
    pub is_moving: bool,
}

impl Commands<'_> {
    /// Has these dead letters sent once more, and waits up to `wait` for all results. Those without one have to be offered again within a
    /// few seconds. `withdraws` gives up those that are not in a call.
    pub async fn offer(&self, slice: StoredSlice, wait: Duration, withdraws: bool) -> Offered {
        let ids = ids_of(&slice);
        self.submit(slice, true, withdraws);
        // The last one usually ends last, so most checks stop at once.
        self.0.command_signal.wait_until(Instant::now() + wait, || ids.iter().rev().all(|id| self.has_result(*id))).await;
        let results = self.0.update(|state| {
            let results: Vec<_> = ids.iter().filter_map(|id| Some((*id, state.delivery.details().redriven(*id)?))).collect();
            state.handle(Event::ResultsTaken(&ids));
            results
        });
        // The caller removes the accepted letters, so their successes have to survive a crash.
        if results.iter().any(|(_, result)| result.is_ok()) {
            self.0.context.reporter.calls.store().await;
        }
        Offered { is_moving: results.len() < ids.len() && self.is_moving(), results }
    }

    /// Sends one finished message once more. Returns whether it was accepted.
    ///
    /// Returns false while it is running or waiting. The caller then has to repeat the request within a few seconds.
    pub async fn resend(&self, message: StoredSlice) -> Result<bool, Unaccepted> {
        let id = message.first;
        let deadline = Instant::now() + REDELIVERY_PATIENCE;
        loop {
            self.submit(message.clone(), false, Instant::now() >= deadline);
            self.0.command_signal.wait_until(Instant::now() + REDELIVERY_POLL, || self.has_result(id)).await;
            if self.has_result(id) || self.is_moving() {
                break;
            }
        }
        self.0.update(|state| {
            let Some(result) = state.delivery.details().redriven(id) else { return Ok(false) };
            state.handle(Event::ResultsTaken(&[id]));
            result.map(|()| true)
        })
    }

    fn submit(&self, slice: StoredSlice, are_letters: bool, withdraws: bool) {
        let refusal = self.0.context.why_no_calls(self.0.partition());
        self.0.update(|state| {
            let refusal = refusal.as_deref().or(state.is_closed().then_some("the subscription was stopped"));
            let refusal = refusal.or(state.is_stopped().then_some("its record of waiting messages is damaged"));
            let refusal = refusal.or(withdraws.then_some(NO_ANSWER));
            // The former owner may be delivering these very letters. The command offers those that remain again.
            if refusal.is_none() && state.awaits_former_owner() {
                return;
            }
            let admitted = if are_letters && refusal.is_none() { hold_back_cancelled(state, slice) } else { Some(slice) };
            if let Some(slice) = admitted {
                state.handle(Event::Offered { slice, are_letters, refusal });
            }
        });
    }

    fn has_result(&self, id: MessageId) -> bool {
        self.0.lock().delivery.details().redriven(id).is_some()
    }

    fn is_moving(&self) -> bool {
        if self.0.lock().awaits_former_owner() {
            return true;
        }
        let endpoint = self.0.context.group().route(self.0.partition());
        endpoint.is_some_and(|endpoint| endpoint.is_answering()) || self.0.lock().delivery.details().is_redrive_moving()
    }
}

/// Returns the other letters. Those of cancelled jobs get no result, so the command offers them until they have been removed.
fn hold_back_cancelled(state: &mut WorkerState, letters: StoredSlice) -> Option<StoredSlice> {
    let (cancelled, others): (Vec<_>, Vec<_>) =
        letters.messages().flatten().partition(|message| is_letter_of_cancelled(state, message));
    if cancelled.is_empty() {
        return Some(letters);
    }
    let ids = cancelled.iter().map(|message| message.id);
    let offered: Vec<_> = ids.filter(|id| state.delivery.details().is_offered_as_letter(*id)).collect();
    if !offered.is_empty() {
        state.handle(Event::RetriesWithdrawn { ids: &offered, interrupts: false });
    }
    let bytes = others.iter().map(|message| message.raw).collect::<Vec<_>>().concat();
    StoredSlice::from_stored(bytes.into()).ok().flatten()
}

fn ids_of(slice: &StoredSlice) -> Vec<MessageId> {
    slice.messages().flatten().map(|message| message.id).collect()
}
