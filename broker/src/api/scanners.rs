//! Server-side scanners.

use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::generated::{TErrorCode, TScanReport};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::rpc;
use hqueue_protocol::stored::StoredSlice;

use super::leases::Leases;
use super::{MAX_REPLY_BYTES, Messages, RequestContext};
use crate::catalog::QueueRegistry;
use crate::partition::MessageScanner;
use crate::refusal::Refusal;
use crate::routing::{Access, Peer, Router};
use crate::tasks::TaskScope;
use crate::wire::{read_id, to_i64};

const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
const MAX_SCANNERS: usize = 10_000;

#[derive(Clone, Debug)]
enum Scanner {
    Local(Arc<tokio::sync::Mutex<MessageScanner>>),
    /// A scanner on another broker, with its id there.
    Remote(Peer, i32),
}

#[derive(Debug)]
pub struct Scanners {
    registry: Arc<QueueRegistry>,
    router: Arc<Router>,
    open: Arc<Leases<i32, Scanner>>,
}

impl Scanners {
    pub(super) fn new(registry: Arc<QueueRegistry>, router: Arc<Router>, scope: &TaskScope) -> Self {
        Self { registry, router, open: Leases::start(IDLE_TIMEOUT, scope, |_| async {}) }
    }

    pub async fn open(&self, context: RequestContext, args: rpc::MessageScannerOpenArgs) -> Result<i32, Refusal> {
        let queue = self.registry.find(&args.queue_name).await?;
        let scanner = if let Some(owner) = self.router.owner(context.origin, &queue, args.partition, Access::Read).await? {
            let id = owner.call::<rpc::MessageScannerOpen>(&args).await?;
            Scanner::Remote(owner, id)
        } else {
            let filter = queue.filter(args.scan.topics.unwrap_or_default());
            let from = args.scan.start_i_d.map_or(Ok(MessageId::MIN), |id| read_id(&id))?;
            let stop = args.scan.stop_i_d.map_or(Ok(MessageId::MAX), |id| read_id(&id))?;
            Scanner::Local(Arc::new(MessageScanner::new(Arc::clone(&queue.store), args.partition, filter, from, stop).into()))
        };
        if self.open.count() >= MAX_SCANNERS {
            return Err(Refusal::new(TErrorCode::TOO_LARGE, format!("{MAX_SCANNERS} open scanners are the limit of a broker")));
        }
        loop {
            let id = fastrand::i32(1..);
            if self.open.insert(id, scanner.clone()) {
                return Ok(id);
            }
        }
    }

    /// Returns the next message, if there is one.
    pub async fn next(&self, _: RequestContext, args: rpc::MessageScannerGetArgs) -> Result<Messages, Refusal> {
        Ok(match self.get(args.id)? {
            Scanner::Local(scanner) => Messages::Local(read(&mut *scanner.lock().await, 1).await?),
            Scanner::Remote(owner, id) => {
                Messages::Relayed(owner.relay::<rpc::MessageScannerGet>(&rpc::MessageScannerGetArgs { id }).await?)
            }
        })
    }

    /// Returns the next messages. An empty list means that the scanner has reached the current end.
    pub async fn next_batch(&self, _: RequestContext, mut args: rpc::MessageScannerGetListArgs) -> Result<Messages, Refusal> {
        Ok(match self.get(args.id)? {
            Scanner::Local(scanner) => Messages::Local(read(&mut *scanner.lock().await, args.nb_messages).await?),
            Scanner::Remote(owner, id) => {
                args.id = id;
                Messages::Relayed(owner.relay::<rpc::MessageScannerGetList>(&args).await?)
            }
        })
    }

    /// Counts the messages that the scanner has skipped because they were expired or damaged.
    pub async fn report(&self, _: RequestContext, args: rpc::MessageScannerReportArgs) -> Result<TScanReport, Refusal> {
        Ok(match self.get(args.id)? {
            Scanner::Local(scanner) => {
                let missing = scanner.lock().await.missing();
                TScanReport { expired: Some(to_i64(missing.expired)), damaged: Some(to_i64(missing.damaged)) }
            }
            Scanner::Remote(owner, id) => owner.call::<rpc::MessageScannerReport>(&rpc::MessageScannerReportArgs { id }).await?,
        })
    }

    pub async fn close(&self, _: RequestContext, args: rpc::MessageScannerCloseArgs) -> Result<(), Refusal> {
        if let Scanner::Remote(owner, id) = self.open.remove(args.id).ok_or_else(|| no_scanner(args.id))? {
            // If this fails, the remote scanner times out.
            let _ = owner.call::<rpc::MessageScannerClose>(&rpc::MessageScannerCloseArgs { id }).await;
        }
        Ok(())
    }

    fn get(&self, id: i32) -> Result<Scanner, Refusal> {
        self.open.renew(id).ok_or_else(|| no_scanner(id))
    }
}

async fn read(scanner: &mut MessageScanner, count: i32) -> Result<Vec<StoredSlice>, Refusal> {
    if count < 1 {
        return Err(Refusal::invalid(format!("{count} messages: ask for 1 or more")));
    }
    scanner.fill_cold(count.unsigned_abs(), MAX_REPLY_BYTES).await?;
    Ok(scanner.take(count.unsigned_abs(), MAX_REPLY_BYTES)?)
}

fn no_scanner(id: i32) -> Refusal {
    Refusal::not_found(format!("there is no scanner {id}: a scanner is closed after {} s without use", IDLE_TIMEOUT.as_secs()))
}
