//! Endpoints that register through `subscribe`. Their znodes belong to this broker's session, and their leases are kept in memory.

use std::sync::Arc;
use std::time::Duration;

use hqueue_metadata::{EndpointRecord, PassedMessages, RegistrationWriter, TopicsRecord};
use hqueue_protocol::generated::{TErrorCode, TPrepared, TRegistered};
use hqueue_protocol::rpc;
use parking_lot::Mutex;
use uuid::Uuid;

use super::enrollment::{ATTEMPTS, Enrollment, Wanted};
use crate::api::access::Holder;
use crate::api::context::Context;
use crate::api::leases::Leases;
use crate::api::subscribers::subscriber_records::being_changed;
use crate::api::{CONCURRENT_REQUESTS, RequestContext};
use crate::catalog::Queue;
use crate::cluster::Lease;
use crate::memory::ConsumerMemory;
use crate::peer::RegistrationArgs;
use crate::peer::calls::{FindPassed, ForwardedRenew, ForwardedUnsubscribe, Narrowing, Skipped};
use crate::refusal::Refusal;
use crate::subscription::{AttachedConsumers, Subscription};
use crate::wire::to_i64;

/// A registration expires unless it is renewed within this time.
const LIFETIME: Duration = Duration::from_secs(10);
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);
const REPAIR_TIMEOUT: Duration = Duration::from_secs(1);
const RENEW_TIMEOUT: Duration = Duration::from_secs(5);
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct Registration {
    id: i64,
    holder: Holder,
    queue: String,
    queue_uid: Uuid,
    subscriber: String,
    address: String,
    /// The partitions whose nodes have been written.
    partitions: Mutex<Vec<i16>>,
    wants_all: bool,
    writer: RegistrationWriter,
    _memory: ConsumerMemory,
}

impl Registration {
    fn belongs_to(&self, queue: &Queue, subscriber: &str) -> bool {
        self.queue_uid == queue.uid && self.subscriber == subscriber
    }

    async fn remove_nodes(&self) {
        if let Err(error) = self.writer.remove().await {
            tracing::debug!(subscriber = self.subscriber, "the registration's znodes stay until the session ends: {error}");
        }
    }
}

#[derive(Debug)]
pub struct Registrations {
    broker: Arc<Context>,
    enrollment: Enrollment,
    attached: Arc<AttachedConsumers>,
    leases: Arc<Leases<i64, Arc<Registration>>>,
}

impl Registrations {
    pub fn start(broker: Arc<Context>, enrollment: Enrollment, attached: Arc<AttachedConsumers>) -> Arc<Self> {
        let leases = Leases::start(LIFETIME, &broker.scope, |expired: Arc<Registration>| async move {
            let Registration { queue, subscriber, address, .. } = &*expired;
            tracing::warn!(%queue, subscriber, address, "the registration was not renewed and has expired");
            expired.remove_nodes().await;
        });
        let registrations = Arc::new(Self { enrollment, attached, leases, broker });
        registrations.broker.scope.spawn_until_stop(Arc::clone(&registrations).rewrite_in_new_sessions());
        registrations
    }

    /// Registers an endpoint, and creates the subscriber if the name is new.
    pub async fn subscribe(&self, context: RequestContext, args: rpc::SubscribeArgs) -> Result<TRegistered, Refusal> {
        for _ in 0..ATTEMPTS {
            if let Some(registered) = self.try_subscribe(context, args.clone()).await? {
                return Ok(registered);
            }
        }
        let subscriber = args.registration.subscriber.unwrap_or_default();
        Err(being_changed(&String::from_utf8_lossy(&args.queue_name), &String::from_utf8_lossy(&subscriber)))
    }

    /// Returns `None` if a command has got in between.
    async fn try_subscribe(&self, context: RequestContext, args: rpc::SubscribeArgs) -> Result<Option<TRegistered>, Refusal> {
        let queue = self.broker.dead_letters.find_to_subscribe(&args.queue_name).await?;
        let (request, id) = (args.registration, fastrand::i64(1..));
        let endpoint = EndpointRecord::from_registration(&request, id, None).map_err(Refusal::invalid)?;
        let mut wanted = Wanted::parse(&queue, request)?;
        let name = wanted.name.clone();
        self.enrollment.records.check_endpoint(&endpoint.address)?;
        let found = self.enrollment.find(&queue, &mut wanted).await?;
        if !wanted.is_returning {
            found.check_destination(&endpoint.address)?;
        }
        // A second registration of the same address comes from a restarted process.
        for replaced in self.leases.remove_if(|r| r.belongs_to(&queue, &name) && r.address == endpoint.address) {
            replaced.remove_nodes().await;
        }
        let partitions = queue.partitions_or_all(&wanted.record.partitions);
        self.broker.metadata.check_registration_fits(queue.name.as_str(), &name, &partitions)?;
        let tenant = context.tenant(&args.queue_name);
        let memory = self.enrollment.retained.registration(
            tenant,
            [queue.name.as_str(), &wanted.name],
            partitions.len(),
            &wanted.record.topics,
        )?;
        let enrolled = self.enrollment.enroll(context, &queue, &found, &wanted).await?;
        let registration = Arc::new(Registration {
            id,
            _memory: memory,
            holder: Holder::new(context, &args.queue_name, Some(name.as_bytes())),
            queue: queue.name.to_string(),
            queue_uid: queue.uid,
            subscriber: name.clone(),
            writer: self.broker.metadata.registration(
                queue.name.as_str(),
                &name,
                &endpoint,
                &TopicsRecord(wanted.member_topics()),
            ),
            address: endpoint.address,
            partitions: Mutex::new(partitions.clone()),
            wants_all: wanted.record.partitions.is_empty(),
        });
        let written = self.write_nodes(&registration).await;
        if written.is_ok() {
            self.leases.insert(id, Arc::clone(&registration));
        }
        // This comes first, because a deletion also makes the write fail.
        let confirmed = self.enrollment.confirm(&queue, found, &wanted).await;
        if confirmed != Ok(true) {
            self.leases.remove(id);
            registration.remove_nodes().await;
            return confirmed.map(|_| None);
        }
        written?;
        if partitions.iter().any(|p| queue.owns(*p)) {
            self.broker
                .registry
                .wait_until(APPLY_TIMEOUT, || queue.subscription(&name).is_ok_and(|s| s.endpoint_of(id).is_some()))
                .await;
        }
        Ok(Some(TRegistered::new(id, to_i64(LIFETIME.as_millis()), queue.uid.to_string(), enrolled.warnings)))
    }

    /// Does the part of [`subscribe`](Self::subscribe) that a consumer with its own ZooKeeper session needs.
    pub async fn prepare(&self, context: RequestContext, args: rpc::PrepareSubscriberArgs) -> Result<TPrepared, Refusal> {
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let mut wanted = Wanted::parse(&queue, args.registration)?;
        // There is nothing to confirm, because the consumer writes its nodes after the reply.
        let found = self.enrollment.find(&queue, &mut wanted).await?;
        let enrolled = self.enrollment.enroll(context, &queue, &found, &wanted).await?;
        Ok(TPrepared::new(wanted.member_topics(), wanted.record.partitions, queue.uid.to_string(), enrolled.warnings))
    }

    pub async fn count_skipped(&self, _: RequestContext, change: Narrowing) -> Result<Skipped, Refusal> {
        let queue = self.broker.registry.find(change.queue.as_bytes()).await?;
        Ok(change.count_local(&queue, &self.broker.router).await)
    }

    pub async fn find_passed(&self, _: RequestContext, question: FindPassed) -> Result<Option<PassedMessages>, Refusal> {
        question.answer(&*self.broker.registry.find(question.queue.as_bytes()).await?).await
    }

    /// Extends a registration's lease, on whichever broker holds it.
    pub async fn renew(&self, context: RequestContext, args: rpc::RenewArgs) -> Result<(), Refusal> {
        let args = RegistrationArgs { id: args.registration_id, principal: context.principal() };
        let local = self.renew_local(context, args).await;
        if !local.as_ref().is_err_and(Refusal::is_not_found) {
            return local;
        }
        for (broker, result) in self.broker.router.broadcast::<ForwardedRenew>(&args, RENEW_TIMEOUT).await {
            match result {
                Err(refusal) if refusal.is_not_found() => {}
                Err(refusal) if refusal.code != TErrorCode::FORBIDDEN => tracing::warn!(broker, "{refusal}"),
                result => return result,
            }
        }
        local
    }

    pub async fn renew_local(&self, _: RequestContext, args: RegistrationArgs) -> Result<(), Refusal> {
        let id = self.check_holder(args)?;
        // The lease is extended in any case, so that a client with no other broker is still registered when the session is back.
        let renewed = self.leases.renew(id);
        self.broker.router.require_session()?;
        if let Some(registration) = renewed.filter(|registration| self.has_queue(registration)) {
            // Deleting a checkpoint deletes the nodes under it. What is not restored now is retried at the next renewal.
            let missing = registration.writer.missing();
            let repair = async { tokio::join!(registration.writer.write(&missing, |_| false), self.extend(&registration)) };
            let _ = tokio::time::timeout(REPAIR_TIMEOUT, repair).await;
            if self.leases.renew(id).is_none() {
                registration.remove_nodes().await;
            }
            return Ok(());
        }
        self.leases.remove(id);
        Err(no_registration(id))
    }

    /// Ends a registration. Returns once no broker has a call to its endpoint in flight.
    pub async fn unsubscribe(&self, context: RequestContext, args: rpc::UnsubscribeArgs) -> Result<(), Refusal> {
        let args = RegistrationArgs { id: args.registration_id, principal: context.principal() };
        // Only one broker knows the holder. The others would wait for the endpoint to leave, and then report success.
        if args.principal.is_some()
            && let Err(refusal) = self.renew(context, rpc::RenewArgs { registration_id: args.id }).await
            && refusal.code == TErrorCode::FORBIDDEN
        {
            return Err(refusal);
        }
        let remote = self.broker.router.broadcast_any::<ForwardedUnsubscribe>(&args, DRAIN_TIMEOUT + APPLY_TIMEOUT);
        let (local, found_remotely) = tokio::join!(self.unsubscribe_local(context, args), remote);
        if found_remotely { Ok(()) } else { local }
    }

    /// Also serves a client that has written and removed its own znodes, and only waits for the calls to end.
    pub async fn unsubscribe_local(&self, _: RequestContext, args: RegistrationArgs) -> Result<(), Refusal> {
        let id = self.check_holder(args)?;
        let registry = &self.broker.registry;
        let endpoint_in = |subscription: &Subscription| subscription.endpoint_of(id).or_else(|| subscription.leaving_of(id));
        let subscription = if let Some(registration) = self.leases.remove(id) {
            registration.remove_nodes().await;
            let queue = registry.get(registration.queue.as_bytes());
            let Some(found) = queue.and_then(|queue| queue.subscription(&registration.subscriber).ok()) else { return Ok(()) };
            found
        } else {
            // Only the broker that holds the lease knows the subscriber's name.
            let mut all = registry.queues().into_iter().flat_map(|queue| queue.subscriptions());
            all.find(|subscription| endpoint_in(subscription).is_some()).ok_or_else(|| no_registration(id))?
        };
        if let Some(endpoint) = endpoint_in(&subscription) {
            registry.wait_until(DRAIN_TIMEOUT, || subscription.endpoint_of(id).is_none()).await;
            endpoint.drained(DRAIN_TIMEOUT).await;
        }
        subscription.store_checkpoints().await;
        Ok(())
    }

    /// Drops the leases and streams of a subscriber that is being deleted.
    pub fn forget(&self, queue: &Queue, subscriber: &str) {
        self.leases.remove_if(|registration| registration.belongs_to(queue, subscriber));
        self.attached.close(queue.name.as_str(), subscriber);
    }

    /// Returns the id unless the principal may not use it. A revoked holder cannot renew, so its registration expires.
    fn check_holder(&self, RegistrationArgs { id, principal }: RegistrationArgs) -> Result<i64, Refusal> {
        self.leases.get(id).map_or(Ok(()), |registration| self.broker.access.check_holder(principal, &registration.holder))?;
        Ok(id)
    }

    /// Registers in the partitions that were added to the queue. Progress is kept if this is cancelled.
    async fn extend(&self, registration: &Registration) {
        let Some(queue) = self.broker.registry.get(registration.queue.as_bytes()).filter(|_| registration.wants_all) else {
            return;
        };
        let added: Vec<i16> = (0..queue.partitions()).skip(registration.partitions.lock().len()).collect();
        for chunk in added.chunks(CONCURRENT_REQUESTS) {
            if let Err(error) = registration.writer.write(chunk, |_| false).await {
                tracing::warn!(
                    queue = registration.queue,
                    subscriber = registration.subscriber,
                    "not registered in the added partitions yet: {error}"
                );
                return;
            }
            let mut partitions = registration.partitions.lock();
            if partitions.last() < chunk.first() {
                partitions.extend(chunk);
            }
        }
    }

    async fn write_nodes(&self, registration: &Registration) -> Result<(), Refusal> {
        let was_ours =
            |session| self.broker.router.placement().cluster().is_some_and(|cluster| cluster.claims.book.contains(session));
        let partitions = registration.partitions.lock().clone();
        let written = registration.writer.write(&partitions, was_ours).await;
        if written.is_err() {
            registration.remove_nodes().await;
        }
        Ok(written?)
    }

    /// False once the registration's queue has been dropped.
    fn has_queue(&self, registration: &Registration) -> bool {
        self.broker.registry.get(registration.queue.as_bytes()).is_some_and(|queue| queue.uid == registration.queue_uid)
    }

    async fn rewrite_in_new_sessions(self: Arc<Self>) {
        let lease = Lease::new(&**self.broker.metadata.coordinator());
        loop {
            let session = lease.last_session();
            for registration in self.leases.values() {
                if session.is_some()
                    && self.has_queue(&registration)
                    && let Err(refusal) = self.write_nodes(&registration).await
                {
                    tracing::warn!(subscriber = registration.subscriber, "its registration could not be restored: {refusal}");
                    // The next renewal fails, and the client subscribes again.
                    self.leases.remove(registration.id);
                }
            }
            lease.other_than(session).await;
        }
    }
}

fn no_registration(id: i64) -> Refusal {
    Refusal::not_found(format!("there is no registration {id}: it has ended, subscribe again"))
}
