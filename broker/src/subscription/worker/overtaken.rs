//! Keeps the order when a running job is ahead of the stored progress.
//!
//! A crash loses the latest results, so the next owner may see unfinished messages before a job of the same key. It cannot take them
//! for finished, because a seek or a restore looks the same. They wait in a call until the job has ended, and then they and the job
//! run again in order. Cancelling the job instead would not stop every handler.

use std::collections::BTreeSet;
use std::sync::Arc;

use hqueue_delivery::{Action, Demand, Event, Rows};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;

use super::host::Host;
use super::keeper::Keeper;
use super::reader::{BatchReader, OWN_READ_BYTES};
use crate::partition::{MessageScanner, TopicFilter};

/// The first unfinished message of each of the job's lanes. `None` if the job has overtaken none of them, or the store fails.
pub(super) async fn find(worker: &Arc<impl Host>, ids: &[MessageId]) -> Option<Vec<MessageId>> {
    let last = *ids.last()?;
    let mut keeper = Keeper::new(worker).await;
    let reader = BatchReader::without_sender(worker);
    let _memory = reader.reserve().await;
    loop {
        let (step, epoch) = {
            let mut state = worker.lock();
            let can_read = state.reading.has_unread;
            state.handle(Event::Evict);
            (state.poll(Demand::ReadTo { id: last, can_read }), state.reading.epoch)
        };
        let Some(Action::Read(messages)) = step else { break };
        reader.read(messages, epoch).await.ok()?;
    }
    let store = Arc::clone(&worker.context().store);
    let mut scanner = MessageScanner::new(store, worker.partition(), TopicFilter::default(), *ids.first()?, last.successor());
    let mut firsts = BTreeSet::new();
    for id in ids {
        let slice = advance(&mut scanner, *id).await?;
        let message = slice.messages().flatten().next()?;
        keeper.load(Rows::Of { ids: &[], message: Some(&message) }).await?;
        firsts.extend(worker.lock().delivery.details().first_in_order(&message));
    }
    let has_overtaken = firsts.iter().any(|first| ids.binary_search(first).is_err());
    has_overtaken.then(|| firsts.into_iter().collect())
}

/// Returns the message with this id, which must follow those that the scanner has returned.
async fn advance(scanner: &mut MessageScanner, id: MessageId) -> Option<StoredSlice> {
    loop {
        if scanner.is_hand_empty() {
            scanner.reset(id, None);
            scanner.fill_cold(1, OWN_READ_BYTES).await.ok()?;
        }
        let slice = scanner.take(1, usize::MAX).ok()?.pop()?;
        if slice.first >= id {
            return (slice.first == id).then_some(slice);
        }
    }
}
