//! Exports a queue's definition, and applies one.
//!
//! A definition is validated and compared as a whole before anything changes. The changes are then made by the ordinary commands, which
//! authorize and audit them. No command here deletes or seeks.

mod queue;
mod schedules;
mod settings;
mod subscriber;

use std::collections::{BTreeMap, BTreeSet};

use futures_util::stream::{self, StreamExt, TryStreamExt};
use hqueue_json::definition::{Applied, Change, Definition, Kept, Settings};
use hqueue_metadata::{QueueRecord, QueueState, SubscriberRecord, paths};
use hqueue_protocol::generated::TErrorCode;
use hqueue_protocol::names::QueueName;
use hqueue_protocol::rpc;
use serde_json::Value;

use self::queue::QueuePlan;
use self::schedules::Declared;
pub use self::schedules::Schedules;
use self::settings::PlanError;
use self::subscriber::{Subscriber, SubscriberPlan};
use super::alter::QueueAlter;
use super::queues::QueueAdmin;
use super::subscriptions::SubscriptionAdmin;
use crate::api::subscribers::positions::check_name;
use crate::api::{CONCURRENT_REQUESTS, Caller, RequestContext};
use crate::catalog::Queue;
use crate::catalog::letter_format::dead_letter_queue;
use crate::memory::limit;
use crate::refusal::Refusal;

#[derive(Clone, Copy, Debug)]
pub struct Definitions<'a> {
    pub queues: &'a QueueAdmin,
    pub alter: &'a QueueAlter,
    pub subscriptions: &'a SubscriptionAdmin,
    pub schedules: Schedules<'a>,
}

struct Plan {
    queue: QueuePlan,
    subscribers: Vec<(String, SubscriberPlan)>,
    schedules: Vec<Declared>,
}

impl Definitions<'_> {
    /// Returns a [`Definition`] as JSON.
    pub async fn get(self, _: RequestContext, args: rpc::GetDefinitionArgs) -> Result<String, Refusal> {
        self.export(&queue_name(&args.queue_name)?, &Settings::new(), |_, _| Settings::new()).await
    }

    /// The same without the defaults.
    pub async fn get_brief(self, _: RequestContext, args: rpc::GetBriefDefinitionArgs) -> Result<String, Refusal> {
        let name = queue_name(&args.queue_name)?;
        let mut queue_defaults = queue::defaults(&queue::default_record(&name)?);
        // A reader needs this to understand a queue.
        queue_defaults.retain(|name, _| name != "partitions");
        self.export(&name, &queue_defaults, Subscriber::defaults).await
    }

    /// Leaves out the given settings. Each subscriber is encoded as soon as it is read, because the text is much smaller.
    async fn export(
        self,
        name: &str,
        of_queue: &Settings,
        of_subscriber: fn(&Subscriber, &str) -> Settings,
    ) -> Result<String, Refusal> {
        let record = self.queue(name).await?.ok_or_else(|| Refusal::no_queue(name))?;
        let names = self.subscriber_names(name).await?;
        let read = |subscriber: String| async move {
            let settings = self
                .subscriber(name, &subscriber)
                .await?
                .map(|found| serde_json::to_string(&exported(found.settings(), &of_subscriber(&found, &subscriber))));
            Ok::<_, Refusal>(settings.transpose().map_err(Refusal::failed)?.map(|settings| (subscriber, settings)))
        };
        let found: Vec<_> = stream::iter(names).map(read).buffered(CONCURRENT_REQUESTS).try_collect().await?;
        // A `RawValue` would refuse a `match` on the one header name that `serde_json` reserves.
        let member = |(subscriber, settings): (String, String)| format!("{}:{settings}", Value::from(subscriber));
        let members: Vec<_> = BTreeMap::from_iter(found.into_iter().flatten()).into_iter().map(member).collect();
        let subscribers = members.join(",");
        let settings = Value::from_iter(exported(queue::settings_of(&record), of_queue));
        Ok(format!(r#"{{"settings":{settings},"subscribers":{{{subscribers}}}}}"#))
    }

    /// [`apply`](Self::apply), with the result as JSON. The command line sends a large definition in parts, so it finds the schedules that
    /// are kept itself.
    pub async fn apply_json(self, caller: &Caller, args: rpc::ApplyDefinitionArgs) -> Result<String, Refusal> {
        serde_json::to_string(&self.apply(caller, args, false).await?).map_err(Refusal::failed)
    }

    /// With `is_whole`, the result includes the schedules that the definition leaves out.
    pub async fn apply(self, caller: &Caller, args: rpc::ApplyDefinitionArgs, is_whole: bool) -> Result<Applied, Refusal> {
        let handler = |context, args: rpc::ApplyDefinitionArgs| async move {
            let (plan, report) = match self.plan(context, &args, is_whole).await {
                Ok(planned) => planned,
                Err(PlanError::Invalid(invalid)) => return Ok(Applied { invalid: Some(invalid), ..Applied::default() }),
                Err(PlanError::Refused(refusal)) => return Err(refusal),
            };
            let consequence = report.changes.iter().find_map(|change| change.consequences.first());
            match consequence.filter(|_| !args.confirmed) {
                _ if args.dry_run => {}
                Some(sentence) => {
                    return Err(Refusal::new(TErrorCode::WRONG_STATE, format!("the change must be confirmed: {sentence}")));
                }
                None => self.execute(caller, &args.queue_name, plan).await?,
            }
            Ok(report)
        };
        caller.run(args, handler).await
    }

    async fn plan(
        self,
        context: RequestContext,
        args: &rpc::ApplyDefinitionArgs,
        is_whole: bool,
    ) -> Result<(Plan, Applied), PlanError> {
        let (name, mut report) = (queue_name(&args.queue_name)?, Applied::default());
        // The parser's errors may quote a secret.
        let definition: Definition = serde_json::from_str(&args.definition).map_err(|error| {
            Refusal::invalid(format!("invalid definition at line {}, column {}", error.line(), error.column()))
        })?;
        limit::check_subscribers(definition.subscribers.len())?;
        let mut queue = QueuePlan::new(&name, self.queue(&name).await?, definition.settings)?;
        let (mut open, mut consequences) = (None, Vec::new());
        match &queue.create {
            Some(spec) => report.notices = self.queues.check(spec).await?.2,
            None => open = Some(self.subscriptions.broker.registry.find(&args.queue_name).await?),
        }
        if let Some(changes) = queue.alter.clone() {
            consequences = self
                .alter
                .alter(context, rpc::AlterQueueArgs { queue_name: name.clone().into(), changes, dry_run: true })
                .await?;
        }
        if queue.disable == Some(true) && open.is_some() {
            consequences.push("Puts are rejected while the queue is disabled.".to_owned());
        }
        if open.is_none() || queue.alter.is_some() || queue.disable.is_some() {
            let settings = std::mem::take(&mut queue.differences);
            report.changes.push(Change {
                queue: name.clone(),
                subscriber: None,
                schedule: None,
                new: open.is_none(),
                settings,
                consequences,
            });
        }
        let (existing, mut subscribers) = (self.subscriber_names(&name).await?, Vec::new());
        let others = self.undefined_subscribers(&name, &existing, &definition.subscribers);
        report.kept.extend(kept(&name, None, std::mem::take(&mut queue.kept)));
        for (subscriber, settings) in definition.subscribers {
            let planned = self.plan_subscriber(open.as_deref(), queue.record.partitions, &subscriber, settings).await;
            let mut plan = planned.map_err(|error| error.in_subscriber(&subscriber))?;
            let checked = self.check_notify(context, &name, &plan, args.dry_run).await;
            let notice = checked.map_err(|error| error.in_subscriber(&subscriber))?;
            report.notices.extend(notice.filter(|notice| !report.notices.contains(notice)));
            report.kept.extend(kept(&name, Some(subscriber.clone()), std::mem::take(&mut plan.kept)));
            if plan.is_new
                && let Some(other) = existing.iter().find(|other| other.eq_ignore_ascii_case(&subscriber))
            {
                report.notices.push(format!("{subscriber} and {other} are different subscribers: names are case-sensitive"));
            }
            if plan.yields_to_consumers {
                report
                    .notices
                    .push(format!("subscriber {subscriber} keeps the topics and partitions that its consumers have chosen"));
            }
            let new = plan.is_new;
            let settings = plan.differences();
            let consequences = match &open {
                Some(queue) if !new => plan.consequences(queue, &subscriber, &self.subscriptions.broker.router).await,
                _ => Vec::new(),
            };
            if new || !settings.is_empty() {
                report.changes.push(Change {
                    queue: name.clone(),
                    subscriber: Some(subscriber.clone()),
                    schedule: None,
                    new,
                    settings,
                    consequences,
                });
                subscribers.push((subscriber, plan));
            }
        }
        report.kept.extend(others);
        let letters = dead_letter_queue(&name);
        for subscriber in self.running_subscribers(&letters) {
            report.notices.push(format!("{letters} has the subscriber {subscriber}, which definitions do not cover"));
        }
        let declared = Declared::read_all(definition.schedules, self.schedules.max_message_bytes)?;
        report.notices.extend(declared.iter().filter_map(|schedule| schedule.warning.clone()).collect::<BTreeSet<_>>());
        if is_whole && open.is_some() {
            let defined = declared.iter().map(|schedule| schedule.name.clone()).collect();
            match self.schedules.kept(context, &name, &defined).await {
                Ok(kept) => report.kept.extend(kept),
                Err(refusal) => report.notices.push(format!("the schedules that are kept cannot be listed: {refusal}")),
            }
        }
        let (schedules, changes) =
            self.plan_schedules(context, &name, &queue, open.as_deref(), declared).await?.into_iter().unzip::<_, _, _, Vec<_>>();
        report.changes.extend(changes);
        Ok((Plan { queue, subscribers, schedules }, report))
    }

    /// In a dry run, a missing target is only a notice, because the same file may define it.
    async fn check_notify(
        self,
        context: RequestContext,
        queue: &str,
        plan: &SubscriberPlan,
        is_dry_run: bool,
    ) -> Result<Option<String>, PlanError> {
        let Some(target) = plan.notify_target() else { return Ok(None) };
        target.check_allowed(&self.subscriptions.broker, context, queue)?;
        match target.absence(&self.subscriptions.broker).await? {
            Some(absence) if !is_dry_run => Err(PlanError::invalid("notify", absence)),
            absence => Ok(absence),
        }
    }

    async fn plan_schedules(
        self,
        context: RequestContext,
        name: &str,
        queue: &QueuePlan,
        open: Option<&Queue>,
        declared: Vec<Declared>,
    ) -> Result<Vec<(Declared, Change)>, PlanError> {
        let changed = self.schedules.plan(context, name, open, declared).await?;
        if !changed.is_empty() && queue.disable.is_none() && queue.record.state == QueueState::Disabled {
            return Err(Refusal::invalid(format!("queue {name} is disabled, so its schedules cannot be changed")).into());
        }
        Ok(changed)
    }

    fn undefined_subscribers(self, queue: &str, stored: &[String], defined: &BTreeMap<String, Settings>) -> Vec<Kept> {
        // A subscriber that was registered by writing znodes runs without a stored record.
        let mut names = self.running_subscribers(queue);
        names.extend(stored.iter().cloned());
        names.retain(|name| !defined.contains_key(name));
        names
            .into_iter()
            .map(|name| Kept { queue: queue.to_owned(), subscriber: Some(name), schedule: None, settings: Settings::new() })
            .collect()
    }

    fn running_subscribers(self, queue: &str) -> BTreeSet<String> {
        let open = self.subscriptions.broker.registry.get(queue.as_bytes());
        open.iter().flat_map(|open| open.subscriptions()).map(|found| found.reporter().name.clone()).collect()
    }

    /// `queue` is `None` if it does not exist yet.
    async fn plan_subscriber(
        self,
        queue: Option<&Queue>,
        partitions: i16,
        name: &str,
        settings: Settings,
    ) -> Result<SubscriberPlan, PlanError> {
        let SubscriptionAdmin { records, endpoints, .. } = self.subscriptions;
        check_name(name.as_bytes())?;
        let mut stored = None;
        if let Some(queue) = queue {
            stored = self.subscriber(queue.name.as_str(), name).await?;
            // A subscriber that was registered by writing znodes has a backlog, but no record.
            if stored.is_none() && records.is_registered(queue, name).await? {
                let implied = records.find(queue, name).await?;
                stored = implied.map(|record| Subscriber::new(record, Some(Default::default())));
            }
        }
        let plan = SubscriberPlan::new(name, stored, settings, partitions, endpoints)?;
        if let Some(queue) = queue.filter(|_| plan.overrides_members())
            && records.is_registered(queue, name).await?
        {
            return Err(
                Refusal::invalid("its registered processes choose their own addresses and topics: stop them first").into()
            );
        }
        Ok(plan)
    }

    /// Disables and pauses first, and enables and unpauses last, so that nothing is delivered under settings that are half applied.
    /// Schedules are puts, so they are declared while the queue is enabled.
    async fn execute(
        self,
        caller: &Caller,
        name: &[u8],
        Plan { queue, subscribers, mut schedules }: Plan,
    ) -> Result<(), Refusal> {
        if let Some(spec) = queue.create {
            caller.run(rpc::CreateQueueArgs { spec }, |context, args| self.queues.create(context, args)).await?;
        }
        if queue.disable == Some(true) {
            self.schedules.declare(caller, name, std::mem::take(&mut schedules)).await?;
            caller
                .run(rpc::DisableQueueArgs { queue_name: name.into() }, |context, args| self.queues.disable(context, args))
                .await?;
        }
        if let Some(changes) = queue.alter {
            let args = rpc::AlterQueueArgs { queue_name: name.into(), changes, dry_run: false };
            caller.run(args, |context, args| self.alter.alter(context, args)).await?;
        }
        for (subscriber, plan) in subscribers {
            self.execute_subscriber(caller, name, &subscriber, &plan).await?;
        }
        if queue.disable == Some(false) {
            caller
                .run(rpc::EnableQueueArgs { queue_name: name.into() }, |context, args| self.queues.enable(context, args))
                .await?;
        }
        self.schedules.declare(caller, name, schedules).await
    }

    async fn execute_subscriber(self, caller: &Caller, queue: &[u8], name: &str, plan: &SubscriberPlan) -> Result<(), Refusal> {
        let (admin, pause) = (self.subscriptions, plan.pause());
        if plan.is_new {
            let args = rpc::AddSubscriberArgs { queue_name: queue.into(), spec: plan.spec(name) };
            return caller.run(args, |context, args| admin.create(context, args, pause == Some(true))).await;
        }
        if pause == Some(true) {
            let args = rpc::PauseSubscriberArgs { queue_name: queue.into(), subscriber: name.into() };
            caller.run(args, |context, args| admin.pause(context, args)).await?;
        }
        if plan.differences().len() > usize::from(pause.is_some()) {
            let args = rpc::UpdateSubscriberArgs { queue_name: queue.into(), subscriber: name.into(), changes: plan.changes() };
            caller.run(args, |context, args| admin.update(context, args)).await?;
        }
        if pause == Some(false) {
            let args = rpc::UnpauseSubscriberArgs { queue_name: queue.into(), subscriber: name.into() };
            caller.run(args, |context, args| admin.unpause(context, args)).await?;
        }
        Ok(())
    }

    async fn queue(self, name: &str) -> Result<Option<QueueRecord>, Refusal> {
        let stored = self.subscriptions.broker.metadata.queue(name).await?;
        Ok(stored.map(|stored| stored.record).filter(|record| record.state != QueueState::Dropping))
    }

    async fn subscriber_names(self, queue: &str) -> Result<Vec<String>, Refusal> {
        let children = self.subscriptions.broker.metadata.coordinator().children(&paths::subscribers(queue)).await?;
        Ok(children.into_iter().flatten().filter(|child| paths::is_subscriber(child)).collect())
    }

    async fn subscriber(self, queue: &str, name: &str) -> Result<Option<Subscriber>, Refusal> {
        let SubscriptionAdmin { broker, endpoints, .. } = self.subscriptions;
        let Some(stored) = broker.metadata.get::<SubscriberRecord>(&paths::subscriber(queue, name)).await? else {
            return Ok(None);
        };
        let secrets = endpoints.read(queue, name, stored.record.secrets).await?;
        Ok(Some(Subscriber::new(stored.record, secrets)))
    }
}

fn kept(queue: &str, subscriber: Option<String>, settings: Settings) -> Option<Kept> {
    (!settings.is_empty()).then(|| Kept { queue: queue.to_owned(), subscriber, schedule: None, settings })
}

/// A dead-letter queue has no definition of its own.
fn queue_name(name: &[u8]) -> Result<String, Refusal> {
    QueueName::parse_new(&String::from_utf8_lossy(name)).map(|name| name.as_str().to_owned()).map_err(Refusal::invalid)
}

/// Leaves out what would, when applied later, end an operator's pause or remove a secret that was added since.
fn exported(mut settings: Settings, omitted: &Settings) -> Settings {
    settings.retain(|name, value| match name.as_str() {
        _ if omitted.get(name) == Some(value) => false,
        "paused" | "disabled" => value.as_bool() == Some(true),
        "secrets" | "headers" => value.is_string(),
        _ => true,
    });
    settings
}
