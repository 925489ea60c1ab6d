//! Lists a subscriber's attempts. Each broker has its own recent calls and reads the history of its partitions, so all are asked.

use std::collections::BTreeSet;
use std::sync::Arc;

use hqueue_metadata::is_webhook;
use hqueue_protocol::generated::{TAttempt, TAttemptQuery, TAttempts};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::text::{keyword, trim};
use hqueue_protocol::{JobId, rpc};
use uuid::Uuid;

use super::explain_delayed::DelayedExplainer;
use super::job_ids;
use super::messages::MessageAdmin;
use super::successes::Successes;
use crate::api::RequestContext;
use crate::api::context::Context;
use crate::api::subscribers::subscriber_records::SubscriberRecords;
use crate::catalog::Queue;
use crate::peer::calls::ReadAttempts;
use crate::peer::{Access, Route, ask_all};
use crate::refusal::Refusal;
use crate::subscription::{Attempt, AttemptCursor, AttemptFilter, AttemptOutcome, keep_newest, listed_topic};
use crate::webhook::WebhookId;
use crate::wire::{read_id, to_i32, wire_id};

const DEFAULT_LIMIT: i32 = 100;
const MAX_LIMIT: usize = 1000;

#[derive(Debug)]
pub struct Attempts {
    broker: Arc<Context>,
    records: Arc<SubscriberRecords>,
    messages: Arc<MessageAdmin>,
    delayed: Arc<DelayedExplainer>,
}

impl Attempts {
    pub const fn new(
        broker: Arc<Context>,
        records: Arc<SubscriberRecords>,
        messages: Arc<MessageAdmin>,
        delayed: Arc<DelayedExplainer>,
    ) -> Self {
        Self { broker, records, messages, delayed }
    }

    pub async fn list(&self, context: RequestContext, mut args: rpc::ListAttemptsArgs) -> Result<TAttempts, Refusal> {
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let subscriber = String::from_utf8_lossy(&args.subscriber).into_owned();
        self.records.require(&queue, &subscriber).await?;
        let limit = usize::try_from(args.query.limit.unwrap_or(DEFAULT_LIMIT)).ok().filter(|n| (1..=MAX_LIMIT).contains(n));
        let limit = limit.ok_or_else(|| Refusal::invalid(format!("the limit must be 1 to {MAX_LIMIT}")))?;
        if let Some(job) = args.query.id.as_deref().and_then(|text| text.parse::<JobId>().ok()) {
            if args.query.partition.replace(job.partition()).is_some_and(|given| given != job.partition()) {
                return Err(Refusal::invalid(format!("this job belongs to partition {}", job.partition())));
            }
            let Some(id) = self.message_of(context, &args, &job).await? else {
                return Ok(TAttempts::new(Vec::new(), false, Vec::new(), None));
            };
            args.query.id = Some(id.to_string());
        }
        let filter = filter(&queue, &args.query)?;
        let id = filter.id.map(MessageId::from);
        // One more tells whether the list is complete. Some matches of an id may be discarded below.
        let wanted = 1 + if id.is_some() { MAX_LIMIT } else { limit };
        let question = ReadAttempts { queue: queue.name.to_string(), subscriber, filter: filter.clone(), limit: wanted };
        let local = self.list_local(context, question.clone()).await;
        let (remote, mut warnings) = ask_all(&self.broker.router, question.clone()).await;
        let mut attempts = match local {
            Ok(attempts) => attempts,
            Err(refusal) => {
                warnings.push(format!("attempts may be missing: the history cannot be read: {}", refusal.message));
                let filter = AttemptFilter { reads_history: false, ..filter.clone() };
                self.list_local(context, ReadAttempts { filter, ..question }).await?
            }
        };
        attempts.extend(remote.into_iter().flatten());
        warnings.extend((0..queue.partitions()).find_map(|partition| {
            match self.broker.router.route(&queue, partition, Access::Read) {
                Route::Offline(reason) => Some(format!("attempts may be missing: {reason}")),
                _ => None,
            }
        }));
        if let Some(id) = id {
            self.retain_carriers(context, &args, id, &mut attempts).await;
        }
        let next = end_page(&mut attempts, limit).map(|cursor| cursor.to_string());
        let jobs: Vec<_> = attempts.iter().map(|call| (call.partition, call.found.unwrap_or(call.first).into())).collect();
        let job_ids = job_ids::of_messages(&self.broker.router, &queue, &jobs).await;
        let attempts: Vec<_> = attempts.into_iter().zip(job_ids).map(|(call, job)| to_wire(queue.uid, call, job)).collect();
        Ok(TAttempts::new(attempts, next.is_some(), warnings, next))
    }

    pub async fn list_local(&self, _: RequestContext, question: ReadAttempts) -> Result<Vec<Attempt>, Refusal> {
        let queue = self.broker.registry.find(question.queue.as_bytes()).await?;
        let Ok(subscription) = queue.subscription(&question.subscriber) else { return Ok(Vec::new()) };
        let ReadAttempts { filter, limit, .. } = question;
        let is_read = |p: &i16| filter.reads_history && filter.partition.is_none_or(|only| only == *p) && queue.owns(*p);
        let partitions: Vec<_> = (0..queue.partitions()).filter(is_read).collect();
        let mut attempts = subscription.reporter().calls.list(partitions.clone(), &filter, limit).await?;
        let successes = Successes { queue: &queue, subscription: &subscription, partitions: &partitions, filter: &filter };
        Box::pin(successes.add_topics(&mut attempts)).await;
        if let Some(topic) = filter.topic_of_successes().filter(|_| !partitions.is_empty()) {
            attempts.extend(Box::pin(successes.find(topic, limit)).await?);
            keep_newest(&mut attempts, limit);
        }
        Ok(attempts)
    }

    /// Returns `None` for a delayed job that has no message.
    async fn message_of(
        &self,
        context: RequestContext,
        args: &rpc::ListAttemptsArgs,
        job: &JobId,
    ) -> Result<Option<MessageId>, Refusal> {
        if let JobId::Stored { id, .. } = job {
            return Ok(Some(*id));
        }
        let args = rpc::ExplainDelayedArgs {
            queue_name: args.queue_name.clone(),
            handle: job.to_string(),
            subscriber: args.subscriber.clone(),
        };
        self.delayed.explain(context, args).await?.id.as_ref().map(read_id).transpose()
    }

    /// A batch is recorded as a range of ids. This discards the batches whose partition had no such message for the subscriber.
    async fn retain_carriers(
        &self,
        context: RequestContext,
        args: &rpc::ListAttemptsArgs,
        id: MessageId,
        found: &mut Vec<Attempt>,
    ) {
        let is_certain = |attempt: &Attempt| [attempt.first, attempt.last].contains(&id.into());
        let doubtful: BTreeSet<i16> =
            found.iter().filter(|attempt| !is_certain(attempt)).map(|attempt| attempt.partition).collect();
        for partition in doubtful {
            let (queue_name, subscriber) = (args.queue_name.clone(), args.subscriber.clone());
            let args = rpc::ExplainMessageArgs { queue_name, partition, id: wire_id(id), subscriber };
            if let Ok(explained) = self.messages.explain(context, args).await
                && explained.subscriptions.iter().flatten().all(|standing| standing.state.as_deref() == Some("filtered"))
            {
                found.retain(|attempt| attempt.partition != partition || is_certain(attempt));
            }
        }
    }
}

/// Cuts the list to one page, and returns where the next one begins.
fn end_page(attempts: &mut Vec<Attempt>, limit: usize) -> Option<AttemptCursor> {
    keep_newest(attempts, limit + 1);
    if let Some(end) = attempts.iter().position(|attempt| attempt.ends_search) {
        return attempts.split_off(end).first().map(Attempt::cursor);
    }
    let has_more = attempts.len() > limit;
    attempts.truncate(limit);
    attempts.last().filter(|_| has_more).map(Attempt::cursor)
}

fn filter(queue: &Queue, query: &TAttemptQuery) -> Result<AttemptFilter, Refusal> {
    let outcome = |name: &String| {
        keyword(name, &AttemptOutcome::LISTED.map(|listed @ (outcome, is_cut_off)| (outcome.listed_name(is_cut_off), listed)))
            .ok_or_else(|| Refusal::invalid("invalid outcome: expected delivered, failed, rejected, busy or cut_off"))
    };
    let listed: Vec<_> = query.outcomes.iter().flatten().map(outcome).collect::<Result<_, _>>()?;
    let outcomes = listed.iter().map(|(outcome, _)| *outcome).collect();
    let [has_busy, has_cut_off] = [false, true].map(|is_cut_off| listed.contains(&(AttemptOutcome::Busy, is_cut_off)));
    let is_cut_off = (has_busy != has_cut_off).then_some(has_cut_off);
    let topic = query.topic.as_deref().map(listed_topic);
    let mut filter = AttemptFilter {
        outcomes,
        topic,
        is_cut_off,
        partition: query.partition,
        reads_history: true,
        ..AttemptFilter::default()
    };
    if let Some(text) = query.cursor.as_deref().map(trim).filter(|text| !text.is_empty()) {
        let cursor = AttemptCursor::parse(text);
        filter.before =
            Some(cursor.ok_or_else(|| Refusal::invalid("invalid cursor: expected the one that the previous page returned"))?);
    }
    if let Some(text) = query.id.as_deref().map(trim) {
        match (text.parse::<MessageId>(), WebhookId::parse(text)) {
            (Ok(id), _) => filter.id = Some(id.into()),
            (_, Some(WebhookId::Batch(_))) => filter.batch_id = Some(text.to_owned()),
            (_, Some(WebhookId::Message { queue: uid, partition, id })) => {
                // `subscribe --forward-to` does not know the uid, and uses the creation time, which is far smaller.
                if uid != queue.uid && uid.as_u64_pair().0 != 0 {
                    return Err(Refusal::invalid(format!("this webhook-id belongs to another queue than {}", queue.name)));
                } else if filter.partition.is_some_and(|given| given != partition) {
                    return Err(Refusal::invalid(format!("this webhook-id belongs to partition {partition}")));
                }
                (filter.partition, filter.id) = (Some(partition), Some(id.into()));
            }
            (Err(_), None) => {
                return Err(Refusal::invalid(
                    "invalid id: expected a message id such as 1700000000000:12, a job id, or a whole webhook-id",
                ));
            }
        }
    }
    filter.partition.map(|partition| queue.check_partition(partition)).transpose()?;
    Ok(filter)
}

fn to_wire(queue: Uuid, attempt: Attempt, job_id: String) -> TAttempt {
    let (partition, id) = (attempt.partition, attempt.first.into());
    let of_first = is_webhook(&attempt.endpoint).then(|| WebhookId::Message { queue, partition, id }.to_string());
    TAttempt {
        time_ms: Some(attempt.ended_ms),
        partition: Some(partition),
        first: Some(wire_id(id)),
        last: Some(wire_id(attempt.last.into())),
        messages: Some(to_i32(attempt.messages)),
        attempt: Some(to_i32(attempt.number)),
        endpoint: Some(attempt.endpoint),
        outcome: Some(attempt.outcome.listed_name(attempt.is_cut_off).to_owned()),
        status: attempt.status.map(i32::from),
        duration_ms: Some(attempt.duration_ms.into()),
        error: attempt.error,
        webhook_i_d: attempt.batch_id.or(of_first),
        redelivery: Some(attempt.is_redelivery),
        topic: attempt.topic.map(String::into_bytes),
        trace: attempt.trace,
        job_i_d: Some(job_id),
    }
}
