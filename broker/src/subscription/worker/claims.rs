//! Carries out the reads of a claim, and reports each result or error to the state machine.

use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::{Action, Claim, ClaimEvent, Demand, Event, Finished, Reply, Request, Unadopted};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use hqueue_storage::store::StoreError;
use tokio::task::{coop, yield_now};
use tokio::time::timeout;

use super::host::Host;
use super::keeper::Keeper;
use super::reader::{BatchReader, OWN_READ_BYTES};
use super::state::WorkerState;
use crate::partition::{MessageScanner, TopicFilter};

/// A worker's jobs are adopted in turn, and must not wait for a dead-letter queue that is offline.
const LETTER_TIMEOUT: Duration = Duration::from_millis(250);

/// Keeps a claim open. No sender reads from the partition meanwhile.
struct Claimant<'a, W: Host> {
    worker: &'a Arc<W>,
    /// The scanner of the latest fetch, with the id that it has reached.
    scanner: Option<(MessageScanner, MessageId)>,
    /// The replies that have finished messages.
    consumed: u64,
}

/// Begins a call for a running job, and passes it to `start` under the same lock.
pub(super) async fn claim_job<T>(
    worker: &Arc<impl Host>,
    ids: &[MessageId],
    attempt: u32,
    start: impl FnOnce(&mut WorkerState, Request) -> T,
) -> Result<T, Unadopted> {
    let _one_at_a_time = worker.context().adopting.lock().await;
    Claimant::open(worker, Claim::Running { ids, attempt }).run(start).await?.ok_or(Unadopted::Never)
}

/// Applies results, and returns how many messages they have consumed. After an error, repeating this counts nothing twice.
pub(super) async fn claim_results(
    worker: &Arc<impl Host>,
    results: &[Arc<Finished>],
    running: &[MessageId],
) -> (u64, Option<Unadopted>) {
    if results.is_empty() {
        return (0, None);
    }
    let _one_at_a_time = worker.context().adopting.lock().await;
    let mut claimant = Claimant::open(worker, Claim::Finished { results, running });
    let refusal = claimant.run(|_, _| ()).await.err();
    (claimant.consumed, refusal)
}

impl<'a, W: Host> Claimant<'a, W> {
    fn open(worker: &'a Arc<W>, claim: Claim<'_>) -> Self {
        worker.update(|state| state.handle(Event::Claim(ClaimEvent::Opened(claim))));
        Self { worker, scanner: None, consumed: 0 }
    }

    async fn run<T>(&mut self, start: impl FnOnce(&mut WorkerState, Request) -> T) -> Result<Option<T>, Unadopted> {
        let worker = self.worker;
        let mut keeper = Keeper::new(worker).await;
        loop {
            let (action, epoch) = {
                let state: &mut WorkerState = &mut worker.lock();
                match state.poll(Demand::Claim { can_read: state.reading.has_unread }) {
                    None => return Ok(None),
                    Some(Action::Send(request)) => return Ok(Some(start(state, request))),
                    Some(Action::Refuse(why)) => return Err(why),
                    Some(action) => (action, state.reading.epoch),
                }
            };
            let event = match action {
                Action::Read(messages) => self.read(messages, epoch).await.err().map(|_| ClaimEvent::StoreFailed),
                Action::Scan(queries) => keeper.scan(&queries).await.is_none().then_some(ClaimEvent::StoreFailed),
                Action::Fetch(id) => {
                    Some(self.fetch(id).await.map_or(ClaimEvent::StoreFailed, |slice| ClaimEvent::Fetched(id, slice)))
                }
                Action::FindLetter(id) => Some(ClaimEvent::HasLetter(has_letter(&**worker, id).await)),
                Action::Applied(reply) => {
                    self.consumed += u64::from(reply == Reply::All);
                    None
                }
                _ => {
                    drop(keeper);
                    worker.update(|_| ());
                    yield_now().await;
                    keeper = Keeper::new(worker).await;
                    None
                }
            };
            if let Some(event) = event {
                worker.lock().handle(Event::Claim(event));
            }
            coop::consume_budget().await;
        }
    }

    async fn read(&mut self, messages: u32, epoch: u64) -> Result<(), StoreError> {
        let reader = BatchReader::without_sender(self.worker);
        let _memory = reader.reserve().await;
        reader.read(messages, epoch).await.inspect_err(|error| reader.on_error(error))?;
        // A claim needs no bodies, and the reservation ends here.
        self.worker.lock().handle(Event::Evict);
        Ok(())
    }

    /// Results come in the order of their ids, so most fetches find their message in what an earlier one has read.
    async fn fetch(&mut self, id: MessageId) -> Result<Option<StoredSlice>, StoreError> {
        let bytes = if self.scanner.is_some() { OWN_READ_BYTES } else { 1 };
        self.scanner.take_if(|(_, reached)| *reached >= id);
        let (scanner, reached) = self.scanner.get_or_insert_with(|| {
            let store = Arc::clone(&self.worker.context().store);
            (MessageScanner::new(store, self.worker.partition(), TopicFilter::default(), id, MessageId::MAX), id)
        });
        loop {
            if scanner.is_hand_empty() {
                let _memory = BatchReader::without_sender(self.worker).reserve().await;
                scanner.reset(id, None);
                scanner.fill_cold(1, bytes).await?;
            }
            let Some(slice) = scanner.take(1, usize::MAX)?.pop() else { return Ok(None) };
            *reached = slice.first;
            if slice.first >= id {
                return Ok((slice.first == id).then_some(slice));
            }
        }
    }
}

impl<W: Host> Drop for Claimant<'_, W> {
    fn drop(&mut self) {
        self.worker.update(|state| state.handle(Event::Claim(ClaimEvent::Closed)));
    }
}

async fn has_letter(worker: &impl Host, id: MessageId) -> Option<bool> {
    let context = worker.context();
    let search = context.letters.has(&context.reporter.queue, &context.reporter.name, worker.partition(), id);
    timeout(LETTER_TIMEOUT, search).await.ok()?.ok()
}
