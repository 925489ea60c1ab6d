//! Carries out the reads of a claim, and reports each result or error to the state machine.

use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::{
    Action, Applied, ClaimEvent, Demand, Event, Finished, Reply, Request, TakeoverClaim, TopicRuns, Unadopted,
};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use hqueue_storage::store::StoreError;
use tokio::task::{coop, yield_now};
use tokio::time::timeout;

use crate::partition::{MessageScanner, TopicFilter};
use crate::subscription::report::CallTally;
use crate::subscription::transport::NamedJob;
use crate::subscription::worker::account::{is_from_former_owner, outcome_of};
use crate::subscription::worker::progress::keeper::Keeper;
use crate::subscription::worker::read::reader::{BatchReader, OWN_READ_BYTES};
use crate::subscription::worker::state::WorkerState;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;

/// A worker's jobs are adopted in turn, and must not wait for a dead-letter queue that is offline.
const LETTER_TIMEOUT: Duration = Duration::from_millis(250);

/// Keeps a claim open. No sender reads from the partition meanwhile.
struct Claimant<'a> {
    worker: &'a Arc<SubscriptionWorker>,
    /// The scanner of the latest fetch, with the id that it has reached.
    scanner: Option<(MessageScanner, MessageId)>,
    /// The message that it has returned last.
    fetched: Option<StoredSlice>,
    /// The replies that have finished messages.
    consumed: u64,
}

/// Begins a call for a running job, and passes it to `start` under the same lock.
pub(super) async fn claim_job<T>(
    worker: &Arc<SubscriptionWorker>,
    job: &NamedJob,
    start: impl FnOnce(&mut WorkerState, Request) -> T,
) -> Result<T, Unadopted> {
    let _one_at_a_time = worker.context.adopting.lock().await;
    refuse_stale_name(&worker.lock(), job)?;
    let claim = TakeoverClaim::Running { ids: &job.ids, attempt: job.attempt, epoch: job.epoch, has_ended: job.has_ended() };
    let check = |state: &WorkerState| refuse_stopped(state, job);
    Claimant::open(worker, claim).run(check, start).await?.ok_or(Unadopted::Never)
}

/// Refuses a stopped job that is named after the wait for reports, because the command may have answered that it has ended.
fn refuse_stopped(state: &WorkerState, job: &NamedJob) -> Result<(), Unadopted> {
    let is_settled = |id: MessageId| {
        state.delivery.details().stopped_ids().contains_key(&id)
            && state.takeover.doubt_about(id, state.delivery.hold()).is_none()
            // `cancel` waits for a call on a broken stream, which takes its job over.
            && !state.calls().values().any(|call| call.carries(id))
    };
    if job.ids.iter().copied().any(is_settled) { Err(Unadopted::Never) } else { Ok(()) }
}

/// Refuses a run that has ended and has no epoch, if it may be older than a replay. A worker still names a redrive long after its
/// success, which must neither pass for the replay nor remove the dead letter of a later failure.
fn refuse_stale_name(state: &WorkerState, job: &NamedJob) -> Result<(), Unadopted> {
    let Some(&last) = job.ids.last().filter(|_| job.has_ended() && job.epoch.is_none()) else { return Ok(()) };
    // An SDK that says `was_over` leaves out the epoch only for a redelivery, which is no result for an unfinished message.
    let may_be_unfinished = job.was_over && last > state.delivery.report().checkpoint.id;
    let may_precede_replay = state.checkpoint.past().replayed.is_some_and(|replay| replay.at >= last.timestamp);
    let hold = state.delivery.hold();
    if hold.lists_for(job.worker, last) || hold.lists_redrive(job.worker, last) || !(may_be_unfinished || may_precede_replay) {
        return Ok(());
    }
    // The job's own call on a broken stream takes it over.
    Err(if state.calls().values().any(|call| call.carries(last)) { Unadopted::NotYet } else { Unadopted::Never })
}

/// Applies results, and returns how many messages they have consumed. After an error, repeating this counts nothing twice.
pub(super) async fn claim_results(
    worker: &Arc<SubscriptionWorker>,
    results: &[Arc<Finished>],
    running: &[MessageId],
) -> (u64, Option<Unadopted>) {
    if results.is_empty() {
        return (0, None);
    }
    let _one_at_a_time = worker.context.adopting.lock().await;
    let mut claimant = Claimant::open(worker, TakeoverClaim::Finished { results, running });
    let refusal = claimant.run(|_| Ok(()), |_, _| ()).await.err();
    (claimant.consumed, refusal)
}

/// Waits until results that were refused with [`Unadopted::NotYet`] are worth claiming again, or for at most `limit`.
pub(super) async fn await_regrouping(worker: &Arc<SubscriptionWorker>, limit: Duration) {
    // Some of them may fit before regrouping has ended.
    let _ = timeout(limit, worker.until(|state| state.delivery.report().phase.reads())).await;
}

impl<'a> Claimant<'a> {
    fn open(worker: &'a Arc<SubscriptionWorker>, claim: TakeoverClaim<'_>) -> Self {
        worker.update(|state| state.handle(Event::Claim(ClaimEvent::Opened(claim))));
        Self { worker, scanner: None, fetched: None, consumed: 0 }
    }

    /// `check` precedes each step under the same lock, since the state can change during a read.
    async fn run<T>(
        &mut self,
        check: impl Fn(&WorkerState) -> Result<(), Unadopted>,
        start: impl FnOnce(&mut WorkerState, Request) -> T,
    ) -> Result<Option<T>, Unadopted> {
        let worker = self.worker;
        let mut keeper = Keeper::new(worker).await;
        loop {
            let (action, epoch) = {
                let state: &mut WorkerState = &mut worker.lock();
                check(state)?;
                match state.poll(Demand::Claim { can_read: state.reading.has_unread() }) {
                    None => return Ok(None),
                    Some(Action::Send(request)) => return Ok(Some(start(state, request))),
                    Some(Action::Refuse(why)) => return Err(why),
                    Some(action) => (action, state.reading.epoch()),
                }
            };
            let event = match action {
                Action::Read(messages) => self.read(messages, epoch).await.err().map(|_| ClaimEvent::StoreFailed),
                Action::Scan(queries) => keeper.scan(&queries).await.is_none().then_some(ClaimEvent::StoreFailed),
                Action::Fetch(id) => {
                    Some(self.fetch(id).await.map_or(ClaimEvent::StoreFailed, |slice| ClaimEvent::Fetched(id, slice)))
                }
                Action::FindLetter(id) => Some(ClaimEvent::HasLetter(has_letter(worker, id).await)),
                Action::Applied(applied) => {
                    self.consumed += u64::from(applied.reply == Reply::All);
                    if let Some(letter) = applied.letter {
                        worker.context.group().count_reported_letter(&(Arc::clone(worker) as _), letter);
                    }
                    self.count_by_task(&applied).await;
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

    /// A result does not name its task, so the message has to be read. If that fails, the job is counted with those of no task.
    async fn count_by_task(&mut self, applied: &Applied) {
        let worker = self.worker;
        let tasks = &worker.context.reporter.tasks;
        if !tasks.is_enabled() || is_from_former_owner(applied) {
            return;
        }
        let slice = self.fetch(applied.first).await.unwrap_or_default();
        let message = slice.iter().flat_map(StoredSlice::messages).flatten().next();
        let mut topics = TopicRuns::default();
        topics.push(tasks.admit(message.map(|message| message.topic).unwrap_or_default()));
        let mut tally = CallTally::new(topics);
        if applied.reply == Reply::All {
            tasks.count_finished(&mut tally, 1, false);
        } else {
            tasks.count_unfinished(&tally, 1, (worker.partition(), applied.first), &outcome_of(applied));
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
        if self.fetched.as_ref().is_some_and(|slice| slice.first == id) {
            return Ok(self.fetched.clone());
        }
        let bytes = if self.scanner.is_some() { OWN_READ_BYTES } else { 1 };
        self.scanner.take_if(|(_, reached)| *reached >= id);
        let (scanner, reached) = self.scanner.get_or_insert_with(|| {
            let store = Arc::clone(&self.worker.context.store);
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
                self.fetched = Some(slice.clone());
                return Ok((slice.first == id).then_some(slice));
            }
        }
    }
}

impl Drop for Claimant<'_> {
    fn drop(&mut self) {
        self.worker.update(|state| state.handle(Event::Claim(ClaimEvent::Closed)));
    }
}

async fn has_letter(worker: &SubscriptionWorker, id: MessageId) -> Option<bool> {
    let context = &worker.context;
    let search = context.letters.has(&context.reporter.queue, &context.reporter.name, worker.partition(), id);
    timeout(LETTER_TIMEOUT, search).await.ok()?.ok()
}
