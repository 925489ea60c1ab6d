//! Server-side scanners.

use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::generated::TScanReport;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::rpc;
use hqueue_protocol::server::Hurry;
use hqueue_protocol::stored::StoredSlice;

use super::relay::Relay;
use crate::api::access::Holder;
use crate::api::context::Context;
use crate::api::leases::Leases;
use crate::api::subscribers::filters;
use crate::api::{Messages, RequestContext};
use crate::memory::limit;
use crate::memory::{ReplyBudget, Reservation, Retained, Tenant};
use crate::partition::MessageScanner;
use crate::peer::{Access, Origin, Peer};
use crate::refusal::Refusal;
use crate::wire::{read_id, to_i64};

const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
const MIN_READ_BYTES: usize = 64 << 10;

#[derive(Clone, Debug)]
enum Scanner {
    Local(Arc<tokio::sync::Mutex<LocalScanner>>),
    /// A scanner on another broker, with its id there.
    Remote(Peer, i32, Tenant),
}

type Entry = (Scanner, Arc<(Holder, Reservation)>);

#[derive(Debug)]
pub struct Scanners {
    broker: Arc<Context>,
    budget: Arc<ReplyBudget>,
    retained: Arc<Retained>,
    open: Arc<Leases<i32, Entry>>,
}

impl Scanners {
    pub fn new(broker: Arc<Context>, budget: Arc<ReplyBudget>, retained: Arc<Retained>) -> Self {
        Self { budget, retained, open: Leases::start(IDLE_TIMEOUT, &broker.scope, |_| async {}), broker }
    }

    pub async fn open(&self, context: RequestContext, args: rpc::MessageScannerOpenArgs) -> Result<i32, Refusal> {
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let tenant = context.tenant(&args.queue_name);
        limit::check_filter(args.scan.topics.as_deref())?;
        let conditions = filters::of_read(args.scan.filter.clone())?;
        let topics = args.scan.topics.iter().flatten().map(Vec::as_slice);
        let memory = self.retained.scanner(tenant, topics.chain(filters::parts(&conditions)))?;
        let scanner = if let Some(owner) = self.broker.router.owner(context.origin, &queue, args.partition, Access::Read).await? {
            let id = owner.call::<rpc::MessageScannerOpen>(&args).await?;
            Scanner::Remote(owner, id, tenant)
        } else {
            let filter = queue.filter(args.scan.topics.unwrap_or_default(), conditions);
            let filter = self.broker.dead_letters.for_scan(&queue, filter).await?;
            let from = args.scan.start_i_d.map_or(Ok(MessageId::MIN), |id| read_id(&id))?;
            let stop = args.scan.stop_i_d.map_or(Ok(MessageId::MAX), |id| read_id(&id))?;
            let scanner = MessageScanner::new(Arc::clone(&queue.store), args.partition, filter, from, stop);
            let scanner = LocalScanner {
                scanner,
                origin: context.origin,
                tenant,
                position: from,
                read_bytes: self.budget.reply_bytes(),
                read_ahead: None,
            };
            Scanner::Local(Arc::new(scanner.into()))
        };
        let entry = (scanner, Arc::new((Holder::new(context, &args.queue_name, None), memory)));
        loop {
            let id = fastrand::i32(1..);
            if self.open.insert(id, entry.clone()) {
                return Ok(id);
            }
        }
    }

    /// Returns the next message, if there is one.
    pub async fn next(&self, context: RequestContext, args: rpc::MessageScannerGetArgs) -> Result<Messages, Refusal> {
        Ok(match self.get(context, args.id)? {
            Scanner::Local(scanner) => Messages::Local(scanner.lock().await.read(&self.budget, 1).await?),
            Scanner::Remote(owner, id, tenant) => {
                self.relay::<rpc::MessageScannerGet>(&owner, tenant, &rpc::MessageScannerGetArgs { id }).await?
            }
        })
    }

    /// Returns the next messages. An empty list means that the scanner has reached the current end.
    pub async fn next_batch(
        &self,
        context: RequestContext,
        mut args: rpc::MessageScannerGetListArgs,
    ) -> Result<Messages, Refusal> {
        Ok(match self.get(context, args.id)? {
            Scanner::Local(scanner) => Messages::Local(scanner.lock().await.read(&self.budget, args.nb_messages).await?),
            Scanner::Remote(owner, id, tenant) => {
                args.id = id;
                self.relay::<rpc::MessageScannerGetList>(&owner, tenant, &args).await?
            }
        })
    }

    /// Counts the messages that the scanner has skipped because they were expired or damaged.
    pub async fn report(&self, context: RequestContext, args: rpc::MessageScannerReportArgs) -> Result<TScanReport, Refusal> {
        Ok(match self.get(context, args.id)? {
            Scanner::Local(scanner) => {
                let LocalScanner { scanner, position, .. } = &*scanner.lock().await;
                let damaged: u64 = scanner.damage_before(*position).map(|(_, messages)| messages).sum();
                TScanReport { expired: Some(to_i64(scanner.missing().expired)), damaged: Some(to_i64(damaged)) }
            }
            Scanner::Remote(owner, id, _) => {
                owner.call::<rpc::MessageScannerReport>(&rpc::MessageScannerReportArgs { id }).await?
            }
        })
    }

    pub async fn close(&self, context: RequestContext, args: rpc::MessageScannerCloseArgs) -> Result<(), Refusal> {
        self.get(context, args.id)?;
        if let Some((Scanner::Remote(owner, id, _), _)) = self.open.remove(args.id) {
            // If this fails, the remote scanner times out.
            let _ = owner.call::<rpc::MessageScannerClose>(&rpc::MessageScannerCloseArgs { id }).await;
        }
        Ok(())
    }

    async fn relay<M: rpc::Method>(&self, owner: &Peer, tenant: Tenant, args: &M::Args) -> Result<Messages, Refusal> {
        let relay = Relay { owner, budget: &self.budget, tenant, interrupt: &Hurry::default() };
        relay.read_once::<M>(args).await.map(Messages::Relayed)
    }

    fn get(&self, context: RequestContext, id: i32) -> Result<Scanner, Refusal> {
        let (scanner, holder) = self.open.get(id).ok_or_else(|| no_scanner(id))?;
        self.broker.access.check_holder(context.principal(), &holder.0)?;
        self.open.renew(id);
        Ok(scanner)
    }
}

#[derive(Debug)]
struct LocalScanner {
    scanner: MessageScanner,
    origin: Origin,
    tenant: Tenant,
    /// Everything before this id was returned or skipped.
    position: MessageId,
    /// Shrinks while there is no memory for read-ahead, so that little is read twice.
    read_bytes: usize,
    read_ahead: Option<Reservation>,
}

impl LocalScanner {
    async fn read(&mut self, budget: &ReplyBudget, count: i32) -> Result<Vec<StoredSlice>, Refusal> {
        if count < 1 {
            return Err(Refusal::invalid(format!("cannot read {count} messages: expected 1 or more")));
        }
        let reservation = budget.reserve(self.origin, self.tenant).await?;
        self.scanner.fill_cold(count.unsigned_abs(), self.read_bytes).await?;
        let mut reply = self.scanner.take(count.unsigned_abs(), self.read_bytes)?;
        drop(self.read_ahead.take());
        self.read_ahead = budget.try_read_ahead(self.scanner.buffered_bytes());
        let size: usize = reply.iter().map(|slice| slice.bytes.len()).sum();
        if let (None, Some(last)) = (&self.read_ahead, reply.last()) {
            self.scanner.reset(last.last.successor(), self.scanner.number());
            self.read_bytes = MIN_READ_BYTES;
        }
        self.read_bytes = self.read_bytes.max(2 * size).min(budget.reply_bytes());
        self.position = self.scanner.position_after(&reply);
        reservation.attach(&mut reply);
        Ok(reply)
    }
}

fn no_scanner(id: i32) -> Refusal {
    Refusal::not_found(format!("there is no scanner {id}: a scanner is closed after {} s without use", IDLE_TIMEOUT.as_secs()))
}
