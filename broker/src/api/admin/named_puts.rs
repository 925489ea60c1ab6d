//! Finding and cancelling delayed puts by name, and listing and comparing schedules.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hqueue_protocol::generated::{TDelayedPut, TMessage};
use hqueue_protocol::stored::Naming;
use hqueue_protocol::{duration, rpc};
use hqueue_storage::delayed::{PutName, Recurrence};

use super::delayed::{DelayedAdmin, slice, wire_put};
use super::job_status::JobStatuses;
use crate::api::RequestContext;
use crate::api::context::Context;
use crate::delayed::{Listed, NameAction};
use crate::peer::calls::{NameVisit, VisitName};
use crate::peer::{Access, JsonArgs, not_owner};
use crate::refusal::Refusal;

#[derive(Debug)]
pub struct NamedPuts {
    broker: Arc<Context>,
    delayed: Arc<DelayedAdmin>,
    statuses: Arc<JobStatuses>,
}

impl NamedPuts {
    pub const fn new(broker: Arc<Context>, delayed: Arc<DelayedAdmin>, statuses: Arc<JobStatuses>) -> Self {
        Self { broker, delayed, statuses }
    }

    pub async fn find(&self, context: RequestContext, args: rpc::FindNamedArgs) -> Result<Vec<TDelayedPut>, Refusal> {
        let action = if args.with_message { NameAction::Read } else { NameAction::Find };
        Ok(Vec::from_iter(self.search(context, &args.queue_name, args.name, args.key, action).await?))
    }

    pub async fn cancel(&self, context: RequestContext, args: rpc::CancelNamedArgs) -> Result<bool, Refusal> {
        let rpc::CancelNamedArgs { queue_name, name, key } = args;
        let was_pending = self.search(context, &queue_name, name.clone(), key, NameAction::Cancel).await?.is_some();
        if !was_pending && self.statuses.is_job_id(context, queue_name, &name).await.map_err(Refusal::not_stored)? {
            let advice = "use the SDK's cancel_job or cancelJob, or `hqueue cancel QUEUE JOB_ID`";
            return Err(Refusal::invalid(format!(
                "nothing was cancelled: this call takes a name, but {name:?} is a job id; {advice}"
            )));
        }
        Ok(was_pending)
    }

    /// Describes the stored rule if it differs from the given one. Only a broker knows which spellings mean the same.
    pub async fn compare_schedule(&self, context: RequestContext, args: rpc::CompareScheduleArgs) -> Result<String, Refusal> {
        let rpc::CompareScheduleArgs { queue_name, name, key, cron, time_zone, every_ms } = args;
        let naming = Naming {
            cron: Some(cron).filter(|cron| !cron.is_empty()),
            time_zone: Some(time_zone).filter(|zone| !zone.is_empty()),
            every_ms: Some(every_ms).filter(|ms| *ms != 0),
            ..Naming::default()
        };
        let given = Recurrence::of(&naming).map_err(Refusal::invalid)?;
        let stored = self.search(context, &queue_name, name, key, NameAction::Find).await?;
        Ok(stored.filter(|put| !has_rule(put, given.as_ref())).as_ref().map(describe_rule).unwrap_or_default())
    }

    /// Visits each partition that may have the name, until one has it.
    pub(super) async fn search(
        &self,
        context: RequestContext,
        queue: &[u8],
        name: String,
        key: Vec<u8>,
        action: NameAction,
    ) -> Result<Option<TDelayedPut>, Refusal> {
        Naming::check_name(&name, &key).map_err(Refusal::invalid)?;
        let queue = self.broker.registry.find(queue).await.map_err(Refusal::not_stored)?;
        let places = queue.places_of_name(&name, &key);
        let visit = NameVisit { queue: queue.name.to_string(), partition: places.home, among: places.among, name, key, action };
        for partition in places.former.into_iter().chain([places.home]) {
            if let Some(put) = self.visit(context, NameVisit { partition, ..visit.clone() }).await?.pop() {
                return Ok(Some(put));
            }
        }
        Ok(None)
    }

    /// Returns the put that the visit has found, or nothing.
    pub async fn visit(&self, context: RequestContext, visit: NameVisit) -> Result<Vec<TDelayedPut>, Refusal> {
        let queue = self.broker.registry.find(visit.queue.as_bytes()).await.map_err(Refusal::not_stored)?;
        let partition = visit.partition;
        let owner = self.broker.router.owner(context.origin, &queue, partition, Access::Write).await;
        if let Some(owner) = owner.map_err(Refusal::not_stored)? {
            return owner.forward::<VisitName>(&JsonArgs(visit)).await;
        }
        self.broker.registry.find_partition(&queue, visit.among.saturating_sub(1)).await.map_err(Refusal::not_stored)?;
        let name = PutName::new(visit.name, visit.key).map_err(Refusal::invalid)?;
        let _owner = queue.ownership.enter(partition).ok_or_else(|| not_owner(&queue, partition))?;
        let Some((put, stored)) = queue.delayed.visit(partition, name, visit.action, visit.among).await? else {
            return Ok(Vec::new());
        };
        Ok(vec![TDelayedPut { message: stored.map(first_message).transpose()?, ..wire_put(put) }])
    }

    /// One page in handle order. Another broker gets only the schedules of this broker's partitions.
    pub async fn list_schedules(
        &self,
        context: RequestContext,
        args: rpc::ListSchedulesArgs,
    ) -> Result<Vec<TDelayedPut>, Refusal> {
        let rpc::ListSchedulesArgs { queue_name, after_handle, limit } = args.clone();
        let page = rpc::ListDelayedArgs { queue_name, after_handle, limit };
        self.delayed.page::<rpc::ListSchedules>(context, Listed::Schedules, &page, &args).await
    }
}

fn has_rule(put: &TDelayedPut, rule: Option<&Recurrence>) -> bool {
    match rule {
        Some(Recurrence::Cron { expression, zone, .. }) => {
            put.cron.as_ref() == Some(expression) && put.time_zone.as_ref() == Some(zone)
        }
        Some(Recurrence::Every { ms, .. }) => put.every_ms == Some(*ms),
        _ => put.cron.is_none() && put.every_ms.is_none(),
    }
}

fn describe_rule(put: &TDelayedPut) -> String {
    match (&put.cron, put.every_ms) {
        (Some(cron), _) => format!("{cron} {}", put.time_zone.as_deref().unwrap_or_default()),
        (None, Some(ms)) => format!("every {}", duration::format(Duration::from_millis(ms.unsigned_abs()))),
        (None, None) => "only once".to_owned(),
    }
}

fn first_message(stored: Bytes) -> Result<TMessage, Refusal> {
    let messages = slice(stored)?;
    let first =
        messages.messages().next().ok_or_else(|| Refusal::failed("the delayed put is empty"))?.map_err(Refusal::failed)?;
    let headers = first.headers().into_iter().map(|(name, value)| (name.to_owned(), value.to_vec())).collect();
    Ok(TMessage {
        id: None,
        partition_i_d: None,
        topic: Some(first.topic.to_vec()),
        value: Some(first.value.to_vec()),
        headers: Some(headers),
    })
}
