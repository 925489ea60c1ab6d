//! `cancel` and `retry` of one job. The owner of its partition looks up its state, and acts on that.
//!
//! The state can change in between, as when a scheduled job is released. The step then finds nothing to do, and the command starts over.

use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::generated::{TErrorCode, TJobChange};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use hqueue_protocol::{JobId, rpc};
use hqueue_security::Action;
use hqueue_storage::delayed::{Cancellation, Handle};
use tokio::time::sleep;

use super::choose_subscriber;
use crate::api::RequestContext;
use crate::api::admin::job_status::JobStatuses;
use crate::api::admin::place::{PEER_TIMEOUT, Place, wrong_state};
use crate::api::admin::subscriptions::SubscriptionAdmin;
use crate::api::context::Context;
use crate::api::subscribers::subscriber_records::SubscriberRecords;
use crate::catalog::Queue;
use crate::explain::{JobOutcome, JobState, LetterState};
use crate::partition::{Found, look_up};
use crate::peer::job_calls::{ChangeLetters, ChangeOwnedJob, ChangedJob, Denials, LetterChange, Verb};
use crate::peer::{Access, Origin, ask, not_owner};
use crate::refusal::Refusal;
use crate::subscription::{Cancelled, Commands, Unstopped, WORKER_SUBSCRIBERS};

/// The waits before the command starts over. A job passes through three places at most, and a release takes a few syncs.
const WAITS: [Duration; 4] = [Duration::ZERO, Duration::ZERO, Duration::from_millis(100), Duration::from_millis(400)];

#[derive(Debug)]
pub struct JobChanges {
    broker: Arc<Context>,
    records: Arc<SubscriberRecords>,
    statuses: Arc<JobStatuses>,
    subscriptions: Arc<SubscriptionAdmin>,
}

/// What one try has led to.
enum Step {
    /// Whether the command is applied, and the job's outcome.
    Done(bool, JobOutcome),
    /// The job has been changed, and its outcome has to be looked up again.
    Changed,
    StartOver,
}

/// One command, at the owner of the job's partition.
struct Change<'a> {
    broker: &'a Context,
    place: Place<'a>,
    job: &'a JobId,
    verb: Verb,
    denials: &'a Denials,
}

impl JobChanges {
    pub const fn new(
        broker: Arc<Context>,
        records: Arc<SubscriberRecords>,
        statuses: Arc<JobStatuses>,
        subscriptions: Arc<SubscriptionAdmin>,
    ) -> Self {
        Self { broker, records, statuses, subscriptions }
    }

    pub async fn cancel(&self, context: RequestContext, args: rpc::CancelJobArgs) -> Result<TJobChange, Refusal> {
        self.change(context, &args.queue_name, &args.subscriber, args.job_id, Verb::Cancel).await
    }

    pub async fn retry(&self, context: RequestContext, args: rpc::RetryJobArgs) -> Result<TJobChange, Refusal> {
        self.change(context, &args.queue_name, &args.subscriber, args.job_id, Verb::Retry).await
    }

    async fn change(
        &self,
        context: RequestContext,
        queue: &[u8],
        subscriber: &[u8],
        job_id: String,
        verb: Verb,
    ) -> Result<TJobChange, Refusal> {
        let found = self.broker.registry.find(queue).await?;
        let subscriber = choose_subscriber(&self.records, &found, subscriber).await?;
        let queue = found.name.to_string();
        let access = &self.broker.access;
        let retried = access.check_subscriber(context, Action::Operate, &queue, &subscriber).err().map(|refusal| refusal.message);
        let denial = |check: Result<(), Refusal>| retried.as_ref().and(check.err()).map(|refusal| refusal.message);
        let denials = Denials {
            scheduled: denial(access.check_producer(context, &queue)),
            due: denial(access.check_subscriber(context, Action::Consume, &queue, &subscriber)),
            retried,
        };
        if verb == Verb::Cancel && denials.due.is_none() {
            self.subscriptions.add_for_first_worker(context, &found, &subscriber).await?;
        }
        let changed = self.change_local(context, ChangeOwnedJob { queue, subscriber, job_id, verb, denials }).await?;
        Ok(TJobChange::new(changed.is_applied, changed.status))
    }

    pub async fn change_local(&self, context: RequestContext, question: ChangeOwnedJob) -> Result<ChangedJob, Refusal> {
        let job: JobId = question.job_id.parse().map_err(Refusal::invalid)?;
        let queue = self.broker.registry.find(question.queue.as_bytes()).await?;
        let partition = job.partition();
        if let Some(owner) = self.broker.router.owner(context.origin, &queue, partition, Access::Write).await? {
            return ask(&owner.within(PEER_TIMEOUT), question).await;
        }
        let ChangeOwnedJob { subscriber, verb, denials, .. } = &question;
        let place = Place { queue: &queue, subscriber, partition };
        let change = Change { broker: &self.broker, place, job: &job, verb: *verb, denials };
        let look_up = || self.statuses.look_up(&queue, &job, Some(subscriber));
        for wait in WAITS {
            if !wait.is_zero() {
                sleep(wait).await;
            }
            let (outcome, id) = look_up().await?;
            let (is_applied, outcome) = match Box::pin(change.try_once(outcome, id)).await? {
                Step::Done(is_applied, outcome) => (is_applied, outcome),
                Step::StartOver => continue,
                Step::Changed => match look_up().await? {
                    (outcome, _) if *verb == Verb::Retry || outcome.is_cancelled() => (true, outcome),
                    (outcome, _) if is_unfinished(&outcome) => continue,
                    (outcome, _) => (false, outcome),
                },
            };
            // After a replay or a crash, an unfinished job can have a letter. Its worker would remove that only after this answer.
            if let Some(id) = id.filter(|_| is_applied && *verb == Verb::Cancel && outcome.letter == LetterState::Dead) {
                change.change_letter(id).await?;
            }
            if outcome.is_cancelled() && *verb == Verb::Cancel && may_have_letter(&outcome) {
                continue;
            } else if is_applied {
                tracing::debug!(queue = question.queue, subscriber, job_id = %job, ?verb, "job changed by command");
            } else if *verb == Verb::Cancel && id.is_some() {
                change.store_end().await?;
            }
            return Ok(ChangedJob { is_applied, status: outcome.into_wire(job.to_string()) });
        }
        Err(Refusal::busy(format!("the state of job {job} keeps changing: repeat the command")))
    }
}

impl Change<'_> {
    async fn try_once(&self, outcome: JobOutcome, id: Option<MessageId>) -> Result<Step, Refusal> {
        let Some(id) = id else { return self.change_delayed(outcome).await };
        let Place { queue, subscriber, .. } = self.place;
        check(self.denials.due.as_ref())?;
        if outcome.state == JobState::Queued && queue.subscription(subscriber).is_err() {
            return if self.verb == Verb::Retry {
                Ok(Step::Done(true, outcome))
            } else {
                Err(Refusal::no_subscriber(queue.name.as_str(), subscriber))
            };
        } else if outcome.letter == LetterState::Unknown && self.depends_on_letter(&outcome, id) {
            return Err(Refusal::offline(format!("the dead letters of queue {} cannot be read at the moment", queue.name)));
        }
        match self.verb {
            Verb::Cancel => self.cancel(outcome, id).await,
            Verb::Retry => self.retry(outcome, id).await,
        }
    }

    fn depends_on_letter(&self, outcome: &JobOutcome, id: MessageId) -> bool {
        let worker = self.place.queue.worker(self.place.subscriber, self.place.partition);
        outcome.may_have_been_dead
            || (outcome.state == JobState::Dead && !outcome.is_blocked())
            || worker.is_some_and(|worker| Commands(&worker).has_redrive_of(id))
    }

    async fn change_delayed(&self, outcome: JobOutcome) -> Result<Step, Refusal> {
        let Place { queue, subscriber, partition } = self.place;
        let (JobId::Delayed { handle, .. }, JobState::Scheduled) = (self.job, outcome.state) else {
            return Ok(Step::Done(self.verb == Verb::Cancel && outcome.is_cancelled(), outcome));
        };
        check(self.denials.scheduled.as_ref())?;
        let handle: Handle = handle.parse().map_err(Refusal::invalid)?;
        let _owner = queue.ownership.enter(partition).ok_or_else(|| not_owner(queue, partition))?;
        let Some(put) = queue.delayed.pending(handle).await? else { return Ok(Step::StartOver) };
        let job = self.job;
        if !WORKER_SUBSCRIBERS.contains(&subscriber) {
            return Err(wrong_state(format!(
                "job {job} is scheduled for all subscribers, so it cannot be changed for {subscriber} alone: `delayed cancel` deletes it for all"
            )));
        } else if put.recurrence().is_some() {
            return Err(wrong_state(format!(
                "job {job} is the next run of a schedule: change or cancel the schedule by its name"
            )));
        } else if put.messages > 1 {
            return Err(wrong_state(format!(
                "job {job} is one of {} messages of a delayed put: `delayed cancel` deletes them all",
                put.messages
            )));
        }
        if self.verb == Verb::Retry {
            queue.check_enabled()?;
            return Ok(if queue.delayed.release_now(handle).await? { Step::Changed } else { Step::StartOver });
        }
        let was_pending = queue.delayed.cancel(handle).await? != Cancellation::NotPending;
        Ok(if was_pending { Step::Done(true, outcome.into_cancelled()) } else { Step::StartOver })
    }

    async fn cancel(&self, outcome: JobOutcome, id: MessageId) -> Result<Step, Refusal> {
        if !is_unfinished(&outcome) && !outcome.is_cancelled() {
            return Ok(Step::Done(false, outcome));
        }
        let (_guard, worker) = self.place.enter()?;
        let commands = Commands(&worker);
        let refusal = |why| self.place.unstopped(why);
        let is_retried = outcome.letter == LetterState::Pending;
        // A crash or a replay can put a job that has a letter back into its lane. That letter could still be retried.
        let is_left_over = outcome.is_cancelled() && outcome.letter == LetterState::Dead;
        // An earlier try may have removed the letter, and failed afterwards.
        let is_offered = outcome.letter == LetterState::Absent && commands.has_redrive_of(id);
        if is_retried || is_offered {
            check(self.denials.retried.as_ref())?;
        }
        let slice = self.fetch(id).await?;
        let message = slice.as_ref().and_then(|slice| slice.messages().flatten().next());
        if let Some(message) = message.as_ref().filter(|_| is_retried) {
            commands.prevent_letter(message).await.map_err(refusal)?;
        }
        if is_retried || is_left_over || is_offered {
            // A success removes the letter itself, so that its tombstone says how the job has ended.
            if commands.interrupt_retry(id).await.map_err(refusal)? {
                return Ok(Step::Changed);
            } else if !is_offered && self.change_letter(id).await? == 0 {
                return Ok(Step::StartOver);
            }
            commands.withdraw_retries(&[id]).await;
        } else if outcome.letter == LetterState::Dead && commands.has_redrive_of(id) {
            return Ok(Step::Done(false, outcome));
        }
        // After a replay, a job with a letter is in its lane too.
        let Some(message) = message else { return Ok(Step::Changed) };
        Ok(match commands.cancel_job(&message).await.map_err(refusal)? {
            Cancelled::Certainly if !may_have_letter(&outcome) && !outcome.has_succeeded => {
                Step::Done(true, outcome.into_cancelled())
            }
            _ => Step::Changed,
        })
    }

    /// Precedes the answer that a cancel has come too late. Otherwise a crash could make the job unfinished again, and cancel it after all.
    async fn store_end(&self) -> Result<(), Refusal> {
        let Some(worker) = self.place.queue.worker(self.place.subscriber, self.place.partition) else { return Ok(()) };
        if Commands(&worker).confirm().await {
            return Ok(());
        }
        Err(Refusal::busy(format!("job {} has ended, but that is not stored yet: repeat the command", self.job)))
    }

    async fn retry(&self, outcome: JobOutcome, id: MessageId) -> Result<Step, Refusal> {
        match (outcome.state, outcome.letter) {
            // Its worker is about to report that it is dead.
            (_, LetterState::Dead) if outcome.is_recovering() => {
                Err(Refusal::busy(format!("job {} is being recovered after a takeover: repeat the command", self.job)))
            }
            (JobState::Queued | JobState::Running, _) => Ok(Step::Done(true, outcome)),
            _ if outcome.awaits_letter => {
                Err(Refusal::busy(format!("the dead letter of job {} is not stored yet: repeat the command", self.job)))
            }
            (JobState::Retrying, LetterState::Pending) => self.retry_letter(id).await,
            (JobState::Retrying, _) => self.resume(id).await,
            _ if outcome.is_blocked() => self.resume(id).await,
            (JobState::Dead, LetterState::Dead) => self.retry_letter(id).await,
            _ => Ok(Step::Done(false, outcome)),
        }
    }

    async fn retry_letter(&self, id: MessageId) -> Result<Step, Refusal> {
        Ok(if self.change_letter(id).await? > 0 { Step::Changed } else { Step::StartOver })
    }

    async fn resume(&self, id: MessageId) -> Result<Step, Refusal> {
        let Some(slice) = self.fetch(id).await? else { return Ok(Step::StartOver) };
        let Some(message) = slice.messages().flatten().next() else { return Ok(Step::StartOver) };
        let (_guard, worker) = self.place.enter()?;
        let commands = Commands(&worker);
        commands.resume_message(&message).await.ok_or_else(|| self.place.unstopped(Unstopped::NotYet))?;
        if !commands.confirm().await {
            return Err(Refusal::busy(format!(
                "the retry of job {} could not be stored, so a restart would undo it: repeat the command",
                self.job
            )));
        }
        Ok(Step::Changed)
    }

    async fn change_letter(&self, id: MessageId) -> Result<u64, Refusal> {
        let Place { queue, subscriber, partition } = self.place;
        let change = LetterChange::One { verb: self.verb, partition, id };
        let question = ChangeLetters { queue: queue.name.to_string(), subscriber: Some(subscriber.to_owned()), change };
        Ok(self.broker.change_letters(Origin::Client, question).await?.count)
    }

    async fn fetch(&self, id: MessageId) -> Result<Option<StoredSlice>, Refusal> {
        let queue: &Queue = self.place.queue;
        Ok(match look_up(&*queue.store, self.place.partition, id).await? {
            Found::Stored(slice) => Some(slice),
            _ => None,
        })
    }
}

fn is_unfinished(outcome: &JobOutcome) -> bool {
    matches!(outcome.state, JobState::Queued | JobState::Running | JobState::Retrying) || outcome.is_blocked()
}

fn may_have_letter(outcome: &JobOutcome) -> bool {
    match outcome.letter {
        LetterState::Dead | LetterState::Pending => true,
        LetterState::Unknown => outcome.may_have_been_dead,
        LetterState::Absent => false,
    }
}

fn check(denial: Option<&String>) -> Result<(), Refusal> {
    denial.map_or(Ok(()), |text| Err(Refusal::new(TErrorCode::FORBIDDEN, text)))
}
