//! The schedules in a definition, and the named puts that declare them.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::stream::{self, StreamExt, TryStreamExt};
use hqueue_json::definition::{BROKER_HEADERS, Change, Difference, Kept, ScheduleName, Settings, is_schedule, schedule_settings};
use hqueue_protocol::generated::{TDelayedPut, TErrorCode, TMessage};
use hqueue_protocol::limits::MAX_TOPIC_BYTES;
use hqueue_protocol::stored::{Naming, PublishOptions, PublishPart, PutBatch};
use hqueue_protocol::{rpc, values};
use hqueue_storage::delayed::{LongStep, MAX_PUT_BYTES, NameOutcome, NameRequest, NameUse, PutName, Recurrence};
use serde_json::Value;

use super::settings::{Given, PlanError, bytes, differences, table};
use crate::api::admin::named_puts::NamedPuts;
use crate::api::produce::producer::Producer;
use crate::api::{CONCURRENT_REQUESTS, Caller, RequestContext};
use crate::catalog::Queue;
use crate::delayed::NameAction;
use crate::memory::limit::check_headers;
use crate::refusal::Refusal;

const PAGE: i32 = 2000;
/// The stored size of the schedules in one response, about 10,000 small ones. As settings they take ten times that in memory.
const MAX_LISTED_BYTES: i64 = 2 << 20;

#[derive(Clone, Copy, Debug)]
pub struct Schedules<'a> {
    pub named_puts: &'a NamedPuts,
    pub producer: &'a Producer,
    pub max_message_bytes: usize,
}

/// A valid schedule of a definition.
pub(super) struct Declared {
    pub(super) name: ScheduleName,
    pub(super) warning: Option<String>,
    long_step: Option<LongStep>,
    /// The schedule as a listing would show it, so that the two can be compared.
    listed: TDelayedPut,
    options: PublishOptions,
    batch: PutBatch,
}

impl Declared {
    /// Validates all schedules of a definition.
    pub(super) fn read_all(all: Vec<Settings>, max_message_bytes: usize) -> Result<Vec<Self>, PlanError> {
        let mut names = BTreeSet::new();
        let mut read = |settings| {
            let declared = Self::read(settings, max_message_bytes)?;
            if names.insert(declared.name.clone()) {
                Ok(declared)
            } else {
                Err(PlanError::invalid("name", "it is defined twice"))
            }
        };
        all.into_iter().enumerate().map(|(index, settings)| read(settings).map_err(|error| error.in_schedule(index))).collect()
    }

    fn read(settings: Settings, max_message_bytes: usize) -> Result<Self, PlanError> {
        let as_typed = |text: &str| Ok(text.to_owned());
        let mut given = Given::new(settings)?;
        let mut naming = Naming {
            name: given.parse("name", as_typed)?.unwrap_or_default(),
            cron: given.parse("cron", as_typed)?,
            time_zone: given.parse("time-zone", as_typed)?,
            every_ms: given.parse("every", values::millis)?,
            ..Naming::default()
        };
        let mut options =
            PublishOptions { key: given.take("key", bytes)?.filter(|key| !key.is_empty()), ..PublishOptions::default() };
        let topic = given.take("topic", bytes)?.unwrap_or_default();
        let value = given.take("value", bytes)?.unwrap_or_default();
        let headers = given.take("headers", |value| table(value, bytes))?.unwrap_or_default();
        given.finish()?;

        if !naming.is_schedule() {
            return Err(Refusal::invalid("a schedule needs cron or every").into());
        }
        options.naming = Some(Box::new(naming.clone()));
        options.check(None).map_err(Refusal::invalid)?;
        let recurrence = Recurrence::of(&naming).map_err(Refusal::invalid)?;
        let warning = recurrence.as_ref().and_then(Recurrence::warning);
        let long_step = recurrence.as_ref().and_then(Recurrence::long_step);
        if let Some(Recurrence::Cron { expression, zone, .. }) = recurrence {
            naming.cron = Some(expression);
            naming.time_zone = Some(zone);
        }
        if !(1..=MAX_TOPIC_BYTES).contains(&topic.len()) {
            return Err(PlanError::invalid("topic", format_args!("expected 1 to {MAX_TOPIC_BYTES} bytes")));
        }
        if value.len() > max_message_bytes {
            let reason = format!("{} bytes is too large, --max-message-bytes is {max_message_bytes}", value.len());
            return Err(PlanError::invalid("value", reason));
        }
        let is_reserved = |name: &&String| BROKER_HEADERS.iter().chain(&["traceparent", "tracestate"]).any(|own| own == name);
        if let Some(name) = headers.keys().find(is_reserved) {
            return Err(PlanError::invalid("headers", format_args!("a schedule cannot set {name}")));
        }
        check_headers(headers.len())?;

        let mut batch = PutBatch::default();
        batch.push(&topic, &value, &headers.iter().map(|(name, value)| (name.as_str(), value.as_slice())).collect::<Vec<_>>());
        if batch.byte_len() > MAX_PUT_BYTES {
            let reason = format!("{} bytes including headers is too large, the limit is {MAX_PUT_BYTES} bytes", batch.byte_len());
            return Err(Refusal::invalid(reason).into());
        }
        let listed = TDelayedPut {
            name: Some(naming.name),
            key: options.key.clone(),
            topic: Some(topic.clone()),
            cron: naming.cron,
            time_zone: naming.time_zone,
            every_ms: naming.every_ms,
            message: Some(TMessage::new(None, None, topic, value, headers)),
            suspended_at_ms: None,
            ..TDelayedPut::default()
        };
        Ok(Self { name: ScheduleName::of(&listed), warning, long_step, listed, options, batch })
    }

    /// Whether it would replace the pending put of its name. Fails if the put would be refused, so that nothing is half applied.
    fn replaces(&self, pending: &TDelayedPut, is_in_job_queue: bool) -> Result<bool, Refusal> {
        let key = self.options.key.clone().unwrap_or_default();
        let name = PutName::new(self.name.name.clone(), key).map_err(Refusal::invalid)?;
        let request = NameRequest { name: &name, usage: use_of_name(&self.listed), keeps_pending: false, is_in_job_queue };
        match request.against(use_of_name(pending)) {
            Ok(outcome) => Ok(outcome == NameOutcome::Replace),
            Err(conflict) => Err(Refusal::new(TErrorCode::EXISTS, format!("schedule {:?}: {conflict}", name.name()))),
        }
    }

    fn check_step(&self, pending: Option<&TDelayedPut>) -> Result<(), Refusal> {
        let is_stored = pending.is_some_and(|put| put.cron == self.listed.cron && put.time_zone == self.listed.time_zone);
        match self.long_step {
            Some(step) if !is_stored => Err(Refusal::invalid(format!("schedule {:?}: {step}", self.name.name))),
            _ => Ok(()),
        }
    }

    /// Returns `None` if the pending put of its name is the same.
    fn change(&self, queue: &str, pending: Option<&TDelayedPut>) -> Option<Change> {
        let old = pending.and_then(schedule_settings).unwrap_or_default();
        let new = schedule_settings(&self.listed).unwrap_or_default();
        let removed = old.iter().filter(|(name, _)| !new.contains_key(*name));
        let mut settings: BTreeMap<_, _> =
            removed.map(|(name, old)| (name.clone(), Difference { old: old.clone(), new: Value::Null })).collect();
        settings.extend(differences(old, new));
        settings.retain(|name, _| name != "name" && name != "key");
        let is_single_put = pending.is_some_and(|put| !is_schedule(put));
        let consequences = Vec::from_iter(is_single_put.then(|| "The pending put of this name is never released.".to_owned()));
        let schedule = Some(self.name.clone());
        (!settings.is_empty()).then(|| Change {
            queue: queue.to_owned(),
            subscriber: None,
            schedule,
            new: pending.is_none(),
            settings,
            consequences,
        })
    }
}

fn use_of_name(put: &TDelayedPut) -> NameUse<'_> {
    NameUse { topic: put.topic.as_deref().unwrap_or_default(), is_schedule: is_schedule(put) }
}

impl Schedules<'_> {
    /// Returns the schedules that differ from what is pending, each with its change. `open` is `None` for a new queue.
    pub(super) async fn plan(
        self,
        context: RequestContext,
        queue: &str,
        open: Option<&Queue>,
        all: Vec<Declared>,
    ) -> Result<Vec<(Declared, Change)>, Refusal> {
        let compare = |declared: Declared| async move {
            let mut pending = None;
            if let Some(open) = open {
                let key = declared.options.key.clone().unwrap_or_default();
                let found = self.named_puts.search(context, queue.as_bytes(), declared.name.name.clone(), key, NameAction::Read);
                if let Some(found) = found.await?
                    && declared.replaces(&found, open.has_jobs())?
                {
                    pending = Some(found);
                }
            }
            declared.check_step(pending.as_ref())?;
            Ok::<_, Refusal>(declared.change(queue, pending.as_ref()).map(|change| (declared, change)))
        };
        let changed: Vec<_> = stream::iter(all).map(compare).buffered(CONCURRENT_REQUESTS).try_collect().await?;
        Ok(changed.into_iter().flatten().collect())
    }

    pub(super) async fn declare(self, caller: &Caller, queue: &[u8], all: Vec<Declared>) -> Result<(), Refusal> {
        let put = |Declared { options, batch, .. }| async move {
            let part = PublishPart::new(None, options, Ok(batch));
            self.producer.publish(caller.authorize_put(queue)?, queue, part, None).await.map(drop)
        };
        stream::iter(all).map(put).buffer_unordered(CONCURRENT_REQUESTS).try_collect().await
    }

    /// The schedules that are not among the `defined` ones.
    pub(super) async fn kept(
        self,
        context: RequestContext,
        queue: &str,
        defined: &BTreeSet<ScheduleName>,
    ) -> Result<Vec<Kept>, Refusal> {
        let all = self.list(context, queue).await?;
        let kept = |name| Kept { queue: queue.to_owned(), subscriber: None, schedule: Some(name), settings: Settings::new() };
        Ok(all.into_keys().filter(|name| !defined.contains(name)).map(kept).collect())
    }

    /// Every schedule of a queue, in the order of their names.
    pub async fn export(self, context: RequestContext, queue: &str) -> Result<Vec<Settings>, Refusal> {
        let read = |put: TDelayedPut| {
            self.named_puts.search(
                context,
                queue.as_bytes(),
                put.name.unwrap_or_default(),
                put.key.unwrap_or_default(),
                NameAction::Read,
            )
        };
        let reads = stream::iter(self.list(context, queue).await?.into_values()).map(read).buffered(CONCURRENT_REQUESTS);
        let found: Vec<_> = reads.try_collect().await?;
        Ok(found.iter().flatten().filter(|put| is_schedule(put)).filter_map(schedule_settings).collect())
    }

    /// A schedule that comes due meanwhile is listed twice, so they are collected by name.
    async fn list(self, context: RequestContext, queue: &str) -> Result<BTreeMap<ScheduleName, TDelayedPut>, Refusal> {
        let mut args = rpc::ListSchedulesArgs { queue_name: queue.into(), after_handle: String::new(), limit: PAGE };
        let mut all = BTreeMap::new();
        loop {
            let page = self.named_puts.list_schedules(context, args.clone()).await?;
            let next = page.get(PAGE as usize - 1).and_then(|last| last.handle.clone());
            all.extend(page.into_iter().map(|put| (ScheduleName::of(&put), put)));
            if all.values().filter_map(|put| put.bytes).sum::<i64>() > MAX_LISTED_BYTES {
                let message =
                    format!("queue {queue} has too many schedules for one response; the command line reads them in pages");
                return Err(Refusal::new(TErrorCode::TOO_LARGE, message));
            }
            let Some(next) = next else { return Ok(all) };
            args.after_handle = next;
        }
    }
}
