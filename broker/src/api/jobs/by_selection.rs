//! `cancel` and `retry` of the jobs of a task or key.
//!
//! The partitions do their part in the first call. The delayed puts and the letters have to be searched, which a cursor continues.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hqueue_json::JobSelector;
use hqueue_protocol::generated::{TChangedJobs, TJobSelector};
use hqueue_protocol::rpc;
use serde::{Deserialize, Serialize};

use super::{missing_subscriber, subscriber_name};
use crate::api::RequestContext;
use crate::api::admin::delayed_jobs::DelayedJobs;
use crate::api::admin::selected_jobs::SelectedJobs;
use crate::api::admin::selector::read_selector;
use crate::api::context::Context;
use crate::api::subscribers::subscriber_records::SubscriberRecords;
use crate::catalog::Queue;
use crate::peer::Origin;
use crate::peer::calls::{Affected, JobCommand};
use crate::peer::job_calls::{ChangeLetters, ChangedLetters, LetterChange, LetterRange, Verb};
use crate::refusal::Refusal;
use crate::subscription::TASK_SUBSCRIBER;
use crate::wire::to_i64;

#[derive(Debug)]
pub struct SelectionChanges {
    broker: Arc<Context>,
    records: Arc<SubscriberRecords>,
    partitions: Arc<SelectedJobs>,
    delayed: Arc<DelayedJobs>,
}

/// What is left for the next call. A search that has ended is `None`.
#[derive(Debug, Serialize, Deserialize)]
struct Cursor {
    verb: Verb,
    is_dry_run: bool,
    delayed: Option<String>,
    letters: Option<LetterRange>,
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

impl SelectionChanges {
    pub const fn new(
        broker: Arc<Context>,
        records: Arc<SubscriberRecords>,
        partitions: Arc<SelectedJobs>,
        delayed: Arc<DelayedJobs>,
    ) -> Self {
        Self { broker, records, partitions, delayed }
    }

    pub async fn cancel(&self, context: RequestContext, args: rpc::CancelJobsArgs) -> Result<TChangedJobs, Refusal> {
        let rpc::CancelJobsArgs { queue_name, subscriber, selector, cursor, dry_run } = args;
        let request = self.validate(&queue_name, &subscriber, selector.clone(), &cursor, Verb::Cancel, dry_run).await?;
        let mut jobs = 0;
        let mut delayed = None;
        let from = request.cursor.as_ref().map_or(Some(String::new()), |cursor| cursor.delayed.clone());
        // A delayed put is deleted for every subscriber.
        let from = from.filter(|_| request.subscriber == TASK_SUBSCRIBER);
        // The partitions come after the delayed puts, so that a job that is released meanwhile does not escape.
        let command = match (&request.cursor, dry_run) {
            (None, true) => Some(JobCommand::Count),
            (None, false) => Some(JobCommand::Cancel),
            (Some(_), _) => (from.is_some() && !dry_run).then_some(JobCommand::CancelAgain),
        };
        if let Some(cursor) = from {
            let cancelled =
                self.delayed.cancel(context, rpc::CancelDelayedJobsArgs { queue_name, selector, cursor, dry_run }).await?;
            jobs = cancelled.messages.unwrap_or_default();
            delayed = cancelled.cursor;
        }
        let (queued, letters) = tokio::join!(self.run_in_partitions(&request, command), self.change_letters(&request));
        Ok(request.answer(jobs, queued?, letters?, delayed))
    }

    pub async fn retry(&self, _: RequestContext, args: rpc::RetryJobsArgs) -> Result<TChangedJobs, Refusal> {
        let request =
            self.validate(&args.queue_name, &args.subscriber, args.selector, &args.cursor, Verb::Retry, args.dry_run).await?;
        let command = if args.dry_run { JobCommand::CountWaiting } else { JobCommand::Resume };
        let command = request.cursor.is_none().then_some(command);
        let (letters, waiting) = tokio::join!(self.change_letters(&request), self.run_in_partitions(&request, command));
        Ok(request.answer(0, waiting?, letters?, None))
    }

    async fn validate(
        &self,
        queue: &[u8],
        subscriber: &[u8],
        selector: TJobSelector,
        cursor: &str,
        verb: Verb,
        is_dry_run: bool,
    ) -> Result<Request, Refusal> {
        let selector = read_selector(selector)?;
        // A script with an unset variable would otherwise change most jobs.
        if selector.only_key().is_some_and(<[u8]>::is_empty) {
            return Err(Refusal::invalid("an empty key would select every job that has no key: give a task too"));
        }
        let cursor = (!cursor.is_empty()).then(|| Cursor::decode(cursor, verb, is_dry_run)).transpose()?;
        let queue = self.broker.registry.find(queue).await?;
        let subscriber = subscriber_name(subscriber);
        let record = self.records.find(&queue, &subscriber).await?.ok_or_else(|| missing_subscriber(&queue, &subscriber))?;
        let router = &self.broker.router;
        router.check_online(&queue, &queue.partitions_or_all(&record.partitions), "nothing is changed")?;
        Ok(Request { queue, subscriber, selector, verb, is_dry_run, cursor })
    }

    async fn run_in_partitions(&self, request: &Request, command: Option<JobCommand>) -> Result<Affected, Refusal> {
        let Some(command) = command else { return Ok(Affected::default()) };
        self.partitions.command(&request.queue, &request.subscriber, request.selector.clone(), command).await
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
    fn answer(self, scheduled: i64, in_partitions: Affected, letters: ChangedLetters, delayed: Option<String>) -> TChangedJobs {
        let Self { queue, subscriber, selector, verb, is_dry_run, .. } = self;
        let jobs = scheduled + to_i64(in_partitions.count + letters.count);
        if !is_dry_run && jobs > 0 {
            // A key may name a customer, so only the audit log has it.
            let task = selector.topic.as_deref().map(hqueue_json::escaped);
            let done = if verb == Verb::Cancel { "cancelled" } else { "retried" };
            tracing::info!(queue = %queue.name, subscriber, task = task.as_deref(), jobs, "jobs {done} by command");
        }
        let has_more = delayed.is_some() || letters.left.is_some();
        let cursor = has_more.then(|| Cursor { verb, is_dry_run, delayed, letters: letters.left }.encode());
        let set_aside = (verb == Verb::Retry).then(|| to_i64(letters.set_aside));
        let left_out = (letters.left_out > 0).then(|| to_i64(letters.left_out));
        TChangedJobs::new(jobs, !in_partitions.is_lower_bound, cursor, set_aside, left_out)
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
