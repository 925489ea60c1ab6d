//! Consumers that connect to the broker. Each stream is a registration of its own, in the partitions that are assigned to this broker.

mod attachment;
mod schedule_list;
mod share;
mod slots;
mod task_list;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::Topic;
use hqueue_metadata::{EndpointRecord, MetadataStore, TopicsRecord};
use hqueue_protocol::generated::{TAttached, TRegistration};
use hqueue_protocol::rpc;
use hqueue_protocol::server::{Hurry, Session};
use tokio::sync::oneshot;

use self::attachment::{Attachment, concurrency};
use self::schedule_list::ScheduleList;
use self::share::Share;
use super::enrollment::{ATTEMPTS, Enrollment, Wanted, is_returning};
use crate::api::access::{Caller, RequestContext};
use crate::api::subscribers::subscriber_records::being_changed;
use crate::catalog::QueueRegistry;
use crate::cluster::Lease;
use crate::dead_letters::DeadLetters;
use crate::memory::{DeliveryBudget, Reservation};
use crate::placement::Placement;
use crate::refusal::Refusal;
use crate::subscription::{AttachedConsumers, ConsumerName, Link, Worker};
use crate::tasks::TaskScope;
use crate::wire::to_i32;

const HEARTBEAT: Duration = Duration::from_secs(1);
const MAX_WORKER_ID: usize = 64;

/// What all attachments use.
#[derive(Debug)]
pub struct AttachContext {
    /// This broker's advertised address.
    pub address: String,
    pub metadata: MetadataStore,
    pub registry: Arc<QueueRegistry>,
    pub dead_letters: DeadLetters,
    pub placement: Placement,
    pub consumers: Arc<AttachedConsumers>,
    pub deliveries: Arc<DeliveryBudget>,
    pub scope: TaskScope,
}

#[derive(Debug)]
pub struct Attachments {
    context: Arc<AttachContext>,
    enrollment: Enrollment,
}

impl Attachments {
    pub fn new(context: AttachContext, enrollment: Enrollment) -> Self {
        Self { context: Arc::new(context), enrollment }
    }

    pub fn scope(&self) -> &TaskScope {
        &self.context.scope
    }

    /// On success, the connection becomes a stream after the reply.
    pub async fn attach(
        &self,
        context: RequestContext,
        caller: Caller,
        session: &Session,
        hurry: &Hurry,
        args: rpc::AttachArgs,
    ) -> Result<TAttached, Refusal> {
        let queue = String::from_utf8_lossy(&args.queue_name).into_owned();
        let subscriber = String::from_utf8_lossy(args.registration.subscriber.as_deref().unwrap_or_default()).into_owned();
        // An SDK reports an error of the first `attach` to the application, and repeats later ones itself.
        let attempts = if is_returning(&args.registration) { 1 } else { ATTEMPTS };
        for args in std::iter::repeat_n(args, attempts) {
            if let Some(attached) = self.try_attach(context, caller.clone(), session, hurry, args).await? {
                return Ok(attached);
            }
        }
        Err(being_changed(&queue, &subscriber))
    }

    /// Returns `None` if a command has got in between.
    async fn try_attach(
        &self,
        context: RequestContext,
        caller: Caller,
        session: &Session,
        hurry: &Hurry,
        mut args: rpc::AttachArgs,
    ) -> Result<Option<TAttached>, Refusal> {
        let AttachContext { metadata, dead_letters, scope, .. } = &*self.context;
        let lease = Lease::new(&**metadata.coordinator());
        let metadata_session = lease.session().ok_or_else(|| Refusal::no_session(lease.cut_off()))?;
        let (queue, id) = (dead_letters.find_to_subscribe(&args.queue_name).await?, fastrand::i64(1..));
        let tenant = caller.tenant(&args.queue_name);
        let named_jobs = self.enrollment.retained.named_jobs(tenant);
        let grant = slots::grant(&mut args.registration, Worker::slots_within(&self.context.deliveries))?;
        let link = link_for(&mut args.registration, grant.slots, &args.consumer_id, session.peer().ip(), named_jobs)?;
        let is_worker = link.worker().map(|_| true);
        let may_put = || caller.authorize_put(&args.queue_name).is_ok();
        let schedules = ScheduleList::parse(args.registration.schedules.take(), &link, may_put)?;
        let tasks = link.tasks().map(|tasks| tasks.len() + schedules.count);
        let name_bytes = link.task_names().iter().map(|topic| topic.name.len()).sum::<usize>() + schedules.name_bytes;
        let task_memory = tasks.map(|tasks| self.enrollment.retained.task_list(tenant, tasks, name_bytes)).transpose()?;
        let request = TRegistration {
            address: Some(session.peer().to_string()),
            transport: None,
            protocol: None,
            ..args.registration.clone()
        };
        let mut endpoint = EndpointRecord::from_registration(&request, id, Some(&args.consumer_id)).map_err(Refusal::invalid)?;
        let has_own_slots = link.worker().is_some_and(Worker::has_own_slots);
        endpoint.connections_is_default &= !has_own_slots;
        let mut wanted = Wanted::parse(&queue, request)?;
        let mut found = unless_gone(hurry, self.enrollment.find(&queue, &mut wanted)).await?;
        let mut share = Share::new(Arc::clone(&queue), wanted.record.partitions.clone());
        share.refresh(&self.context);
        metadata.check_registration_fits(queue.name.as_str(), &wanted.name, share.partitions())?;
        let memory = self.enrollment.retained.registration(
            tenant,
            [queue.name.as_str(), &wanted.name],
            share.partitions().len(),
            &wanted.record.topics,
        )?;
        // This runs to its end, so that the next attempt finds even a subscriber that takes long to create.
        let enrolled = self.enrollment.enroll(context, &queue, &found, &wanted).await?;
        // Adopting a worker's jobs can take seconds, and the other workers have only a few to name theirs.
        if wanted.is_returning || !link.named().is_empty() {
            found.unlock();
        }
        link.worker().inspect(|worker| worker.set_timeout(enrolled.options.worker_timeout()));
        let connections = concurrency(&endpoint, &enrolled.options);

        let (owners, topics) = (share.owners(&self.context), TopicsRecord(wanted.member_topics()));
        let name =
            ConsumerName { queue: queue.name.to_string(), subscriber: wanted.name.clone(), consumer: args.consumer_id.clone() };
        let attachment = Attachment {
            context: Arc::clone(&self.context),
            writer: metadata.registration(&name.queue, &name.subscriber, &endpoint, &topics),
            link: Arc::new(link),
            schedules,
            authorize: Box::new(move || caller.check(&args)),
            endpoint,
            connections,
            id,
            name,
            queue: Arc::clone(&queue),
            lease,
            metadata_session,
            _memory: memory,
            _task_memory: task_memory,
        };
        let register = async {
            // A task of its own, so that the znodes are removed even if this call is cancelled.
            let (ready, registered) = oneshot::channel();
            scope.spawn(attachment.run(share, owners.clone(), ready));
            let stream = registered.await.map_err(|_| Refusal::busy("the broker is stopping"))?;
            // This comes first, because a deletion also makes the registration fail.
            self.enrollment.confirm(&queue, found, &wanted).await?.then_some(stream).transpose()
        };
        let Some(stream) = unless_gone(hurry, Box::pin(register)).await? else { return Ok(None) };
        session.upgrade(stream);
        let (address, heartbeat_ms) = (self.context.address.clone(), to_i32(HEARTBEAT.as_millis()));
        let warnings: Vec<String> = enrolled.warnings.into_iter().flatten().chain(grant.warning).collect();
        Ok(Some(TAttached::new(
            address,
            owners,
            heartbeat_ms,
            queue.uid.to_string(),
            (!warnings.is_empty()).then_some(warnings),
            connections,
            is_worker,
            tasks.map(|_| true),
            grant.slots.map(to_i32),
        )))
    }
}

/// Drops a step of an `attach` that its client has given up. It could delay other consumers, and displace the client's next attempt.
async fn unless_gone<T>(hurry: &Hurry, step: impl Future<Output = Result<T, Refusal>>) -> Result<T, Refusal> {
    tokio::select! {
        biased;
        () = hurry.told() => Err(Refusal::busy("not attached, because the connection is closing")),
        result = step => result,
    }
}

/// Takes a worker's jobs and tasks out of the request, which is kept for as long as the stream.
fn link_for(
    request: &mut TRegistration,
    slots: Option<u32>,
    consumer_id: &str,
    host: IpAddr,
    memory: Reservation,
) -> Result<Link, Refusal> {
    let running = request.running.take().unwrap_or_default();
    let finished = request.finished.take().unwrap_or_default();
    let tasks = request.tasks.take();
    // The default of some generated code is an empty string or list.
    let main_id = request.main_worker_i_d.as_deref().filter(|id| !id.is_empty());
    let Some(id) = &request.worker_i_d else {
        if main_id.is_some() {
            return Err(Refusal::invalid("a main worker id needs a worker id"));
        }
        let has_tasks = tasks.is_some_and(|tasks| !tasks.is_empty());
        return if has_tasks { Err(Refusal::invalid("a list of tasks needs a worker id")) } else { Ok(Link::default()) };
    };
    check_id("worker id", id)?;
    if let Some(main_id) = main_id {
        check_id("main worker id", main_id)?;
    }
    let mut worker = Worker::new(id, main_id, consumer_id, host);
    worker.slots = slots;
    // For the same reason, an empty list counts only for a consumer that says it runs tasks.
    let tasks = tasks.filter(|tasks| !tasks.is_empty() || request.runs_tasks == Some(true));
    worker.tasks = tasks.as_deref().map(task_list::parse).transpose()?.map(Arc::new);
    worker.task_names = tasks.iter().flatten().filter_map(|task| task.topic.as_deref()).map(Topic::new).collect();
    worker.task_names.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(Link::for_worker(worker, running, finished, memory))
}

fn check_id(what: &str, id: &str) -> Result<(), Refusal> {
    if !(1..=MAX_WORKER_ID).contains(&id.len()) || !id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
        return Err(Refusal::invalid(format!("invalid {what}: expected 1 to {MAX_WORKER_ID} letters, digits and dashes")));
    }
    Ok(())
}
