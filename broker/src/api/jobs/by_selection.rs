//! `cancel` and `retry` of the jobs of a task or key.
//!
//! The partitions do their part in the first call. The delayed puts and the letters have to be searched, which a cursor continues.
//! A cancel spares the jobs that are enqueued after its first call, so its cursor says where the later delayed puts begin.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hqueue_json::JobSelector;
use hqueue_protocol::generated::{TCancelledJobs, TChangedJobs, TJobSelector};
use hqueue_protocol::rpc;
use serde::{Deserialize, Serialize};

use super::{UnclaimedJobs, choose_subscriber};
use crate::api::RequestContext;
use crate::api::admin::delayed_jobs::DelayedJobs;
use crate::api::admin::selected_jobs::SelectedJobs;
use crate::api::admin::selector::read_selector;
use crate::api::admin::subscriptions::SubscriptionAdmin;
use crate::api::context::Context;
use crate::api::subscribers::subscriber_records::SubscriberRecords;
use crate::catalog::Queue;
use crate::peer::Origin;
use crate::peer::calls::{Affected, JobCommand, Sequences};
use crate::peer::job_calls::{ChangeLetters, ChangedLetters, LetterChange, LetterRange, Verb};
use crate::refusal::Refusal;
use crate::subscription::WORKER_SUBSCRIBERS;
use crate::wire::to_i64;

#[derive(Debug)]
pub struct SelectionChanges {
    broker: Arc<Context>,
    records: Arc<SubscriberRecords>,
    partitions: Arc<SelectedJobs>,
    delayed: Arc<DelayedJobs>,
    subscriptions: Arc<SubscriptionAdmin>,
    unclaimed: UnclaimedJobs,
}

/// What is left for the next call. A search that has ended is `None`.
#[derive(Debug, Serialize, Deserialize)]
struct Cursor {
    verb: Verb,
    is_dry_run: bool,
    delayed: Option<String>,
    letters: Option<LetterRange>,
    #[serde(default)]
    later_puts: Sequences,
}

/// One call whose arguments are valid.
struct Request {
    queue: Arc<Queue>,
    subscriber: String,
    selector: JobSelector,
    verb: Verb,
    is_dry_run: bool,
    /// `None` in the first call.
    cursor: Option<Cursor>,
}

fn read_selection(selector: TJobSelector) -> Result<JobSelector, Refusal> {
    let selector = read_selector(selector)?;
    // A script with an unset variable would otherwise change most jobs.
    if selector.only_key().is_some_and(<[u8]>::is_empty) {
        return Err(Refusal::invalid("an empty key would select every job that has no key: give a task too"));
    }
    Ok(selector)
}

impl SelectionChanges {
    pub const fn new(
        broker: Arc<Context>,
        records: Arc<SubscriberRecords>,
        partitions: Arc<SelectedJobs>,
        delayed: Arc<DelayedJobs>,
        subscriptions: Arc<SubscriptionAdmin>,
        unclaimed: UnclaimedJobs,
    ) -> Self {
        Self { broker, records, partitions, delayed, subscriptions, unclaimed }
    }

    pub async fn cancel(&self, context: RequestContext, args: rpc::CancelJobsArgs) -> Result<TChangedJobs, Refusal> {
        let rpc::CancelJobsArgs { queue_name, subscriber, selector, cursor, dry_run } = args;
        let (queue, subscriber) = self.find(&queue_name, &subscriber).await?;
        if !dry_run {
            self.subscriptions.add_for_first_worker(context, &queue, &subscriber).await?;
        } else if self.subscriptions.is_for_first_worker(context, &queue, &subscriber).await? {
            let selector = read_selection(selector)?;
            let (queued, is_exact) = self.unclaimed.count(context, &queue, &selector).await?;
            let (delayed, is_delayed_exact) = self.delayed.count(context, &queue, selector).await;
            return Ok(TChangedJobs::new(queued + delayed, is_exact && is_delayed_exact, None, None, None, None, None));
        }
        let request = self.validate(queue, subscriber, selector.clone(), &cursor, Verb::Cancel, dry_run).await?;
        let is_first = request.cursor.is_none();
        let from = request.cursor.as_ref().map_or(Some(String::new()), |cursor| cursor.delayed.clone());
        let mut later_puts = request.later_puts();
        // A delayed put is deleted for every subscriber, so only a command about the queue's workers may do that.
        let deletes_delayed = WORKER_SUBSCRIBERS.contains(&request.subscriber.as_str());
        let mut delayed = TCancelledJobs::new(0, 0, 0, None);
        let mut command = is_first.then_some(if dry_run { JobCommand::Count } else { JobCommand::Cancel });
        if let Some(cursor) = from.filter(|_| deletes_delayed) {
            let args = rpc::CancelDelayedJobsArgs { queue_name, selector, cursor, dry_run };
            delayed = self.delayed.cancel_before(context, args, &later_puts).await?;
            command = command.or((!dry_run).then_some(JobCommand::CancelAgain));
        }
        if is_first && delayed.cursor.is_some() {
            later_puts = self.delayed.next_sequences(context, &request.queue).await?;
        }
        let count_shared = async {
            if deletes_delayed || !is_first {
                0
            } else {
                self.delayed.count(context, &request.queue, request.selector.clone()).await.0
            }
        };
        // The partitions come after the delayed puts, so that a job that is released meanwhile does not escape.
        let (queued, letters, shared) =
            tokio::join!(self.run_in_partitions(&request, command), self.change_letters(&request), count_shared);
        *delayed.mixed.get_or_insert(0) += shared;
        Ok(request.answer(delayed, queued?, letters?, later_puts))
    }

    pub async fn retry(&self, _: RequestContext, args: rpc::RetryJobsArgs) -> Result<TChangedJobs, Refusal> {
        let (queue, subscriber) = self.find(&args.queue_name, &args.subscriber).await?;
        let request = self.validate(queue, subscriber, args.selector, &args.cursor, Verb::Retry, args.dry_run).await?;
        let command = if args.dry_run { JobCommand::CountWaiting } else { JobCommand::Resume };
        let command = request.cursor.is_none().then_some(command);
        let (letters, waiting) = tokio::join!(self.change_letters(&request), self.run_in_partitions(&request, command));
        Ok(request.answer(TCancelledJobs::new(0, 0, 0, None), waiting?, letters?, Sequences::new()))
    }

    async fn find(&self, queue: &[u8], subscriber: &[u8]) -> Result<(Arc<Queue>, String), Refusal> {
        let queue = self.broker.registry.find(queue).await?;
        let subscriber = choose_subscriber(&self.records, &queue, subscriber).await?;
        Ok((queue, subscriber))
    }

    async fn validate(
        &self,
        queue: Arc<Queue>,
        subscriber: String,
        selector: TJobSelector,
        cursor: &str,
        verb: Verb,
        is_dry_run: bool,
    ) -> Result<Request, Refusal> {
        let selector = read_selection(selector)?;
        if selector.selects_all() {
            self.broker.router.placement().require_upgraded("selecting all jobs")?;
        }
        let cursor = (!cursor.is_empty()).then(|| Cursor::decode(cursor, verb, is_dry_run)).transpose()?;
        let record = self.records.require(&queue, &subscriber).await?;
        let router = &self.broker.router;
        router.check_online(&queue, &queue.partitions_or_all(&record.partitions), "nothing is changed")?;
        Ok(Request { queue, subscriber, selector, verb, is_dry_run, cursor })
    }

    async fn run_in_partitions(&self, request: &Request, command: Option<JobCommand>) -> Result<Affected, Refusal> {
        let Some(command) = command else { return Ok(Affected::default()) };
        self.partitions
            .command(&request.queue, &request.subscriber, request.selector.clone(), command, request.later_puts())
            .await
    }

    async fn change_letters(&self, request: &Request) -> Result<ChangedLetters, Refusal> {
        let Request { queue, subscriber, selector, verb, is_dry_run, cursor } = request;
        let left = cursor.as_ref().and_then(|cursor| cursor.letters);
        if cursor.is_some() && left.is_none() {
            return Ok(ChangedLetters::default());
        }
        let change = LetterChange::Selected { verb: *verb, selector: selector.clone(), is_dry_run: *is_dry_run, left };
        let question = ChangeLetters { queue: queue.name.to_string(), subscriber: Some(subscriber.clone()), change };
        self.broker.change_letters(Origin::Client, question).await
    }
}

impl Request {
    fn later_puts(&self) -> Sequences {
        self.cursor.as_ref().map(|cursor| cursor.later_puts.clone()).unwrap_or_default()
    }

    fn answer(
        self,
        delayed: TCancelledJobs,
        in_partitions: Affected,
        letters: ChangedLetters,
        later_puts: Sequences,
    ) -> TChangedJobs {
        let TCancelledJobs { messages, schedules, mixed, cursor: delayed } = delayed;
        let Self { queue, subscriber, selector, verb, is_dry_run, .. } = self;
        let jobs = messages.unwrap_or_default() + to_i64(in_partitions.count + letters.count);
        if !is_dry_run && jobs > 0 {
            // A key may name a customer, so only the audit log has it.
            let task = selector.topic.as_deref().map(hqueue_json::escaped);
            let done = if verb == Verb::Cancel { "cancelled" } else { "retried" };
            tracing::info!(queue = %queue.name, subscriber, task = task.as_deref(), jobs, "jobs {done} by command");
        }
        let has_more = delayed.is_some() || letters.left.is_some();
        let cursor = has_more.then(|| Cursor { verb, is_dry_run, delayed, letters: letters.left, later_puts }.encode());
        let set_aside = (verb == Verb::Retry).then(|| to_i64(letters.set_aside));
        let left_out = (letters.left_out > 0).then(|| to_i64(letters.left_out));
        let [kept_schedules, kept_delayed] = [schedules, mixed].map(|kept| kept.filter(|count| *count > 0));
        TChangedJobs::new(jobs, !in_partitions.is_lower_bound, cursor, set_aside, left_out, kept_schedules, kept_delayed)
    }
}

impl Cursor {
    fn encode(&self) -> String {
        URL_SAFE_NO_PAD.encode(serde_json::to_vec(self).unwrap_or_default())
    }

    /// The cursor of a dry run is refused for a real one, which would leave out the first jobs.
    fn decode(text: &str, verb: Verb, is_dry_run: bool) -> Result<Self, Refusal> {
        let cursor = URL_SAFE_NO_PAD.decode(text).ok().and_then(|json| serde_json::from_slice::<Self>(&json).ok());
        let cursor = cursor.filter(|cursor| cursor.verb == verb && cursor.is_dry_run == is_dry_run);
        cursor.ok_or_else(|| Refusal::invalid("invalid cursor: pass the one that the previous call of this command has returned"))
    }
}
