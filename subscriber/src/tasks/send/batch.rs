//! A numbered batch, whose tries are shared by the enqueues of its jobs.

use std::collections::HashMap;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::{self, BoxFuture};
use hqueue_protocol::client::RpcClient;
use hqueue_protocol::stored::PublishOptions;
use parking_lot::{Mutex, MutexGuard};

use super::Shared;
use crate::put::{PUBLISH_OVERHEAD, PutArgs};
use crate::queue::call_publish;
use crate::tasks::put::random_key;
use crate::{Error, Published};

/// The producer ids of each partition that no batch is using, with their last sequence numbers. An id has one batch at a time, so a
/// batch that is being retried holds up no other.
#[derive(Debug, Default)]
pub(super) struct Numberings(Mutex<HashMap<i16, Vec<PublishOptions>>>);

#[derive(Debug)]
struct Request {
    shared: Arc<Shared>,
    partition: i16,
    numbering: PublishOptions,
    messages: Mutex<PutArgs>,
}

impl Request {
    async fn send(self: Arc<Self>, client: RpcClient) -> Result<Arc<Published>, Error> {
        let args = self.messages.lock().as_publish(Some(self.partition), &self.numbering);
        let count = self.messages.lock().count() as usize;
        let put = call_publish(&client, &self.numbering, args, count);
        let result = self.shared.partitions.watch(Some(self.partition), put).await;
        result.map(Arc::new).inspect_err(|error| self.shared.partitions.note_failure(Some(self.partition), error))
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        self.shared.numberings.0.lock().entry(self.partition).or_default().push(std::mem::take(&mut self.numbering));
    }
}

#[derive(Clone, Debug)]
struct Try {
    number: u64,
    outcome: future::Shared<BoxFuture<'static, Result<Arc<Published>, Error>>>,
}

impl Try {
    fn new(number: u64, request: &Arc<Request>, client: RpcClient) -> Self {
        Self { number, outcome: Arc::clone(request).send(client).boxed().shared() }
    }
}

/// Every clone sees the outcome of the first try, so all agree on whether the batch may be stored.
#[derive(Clone, Debug)]
pub(super) struct Batch {
    request: Arc<Request>,
    current: Try,
    /// The latest try that any clone has begun.
    latest: Arc<Mutex<Try>>,
}

impl Batch {
    pub(super) fn new(shared: &Arc<Shared>, client: RpcClient, queue: &str, partition: i16) -> Self {
        let mut numbering = shared.numberings.0.lock().get_mut(&partition).and_then(Vec::pop).unwrap_or_default();
        let id_bytes = numbering.producer_id.get_or_insert_with(|| random_key().into()).len();
        numbering.sequence += 1;
        let messages = Mutex::new(PutArgs::new(queue.into(), PUBLISH_OVERHEAD + id_bytes, 0));
        let request = Arc::new(Request { shared: Arc::clone(shared), partition, numbering, messages });
        let current = Try::new(0, &request, client);
        Self { request, latest: Arc::new(Mutex::new(current.clone())), current }
    }

    /// Messages can be added only before the first try, which waits for this guard.
    pub(super) fn messages(&self) -> MutexGuard<'_, PutArgs> {
        self.request.messages.lock()
    }

    /// A try is sent when a clone first awaits it.
    pub(super) async fn outcome(&self) -> Result<Arc<Published>, Error> {
        self.current.outcome.clone().await
    }

    /// Moves on to a later try, which another clone may already have begun.
    pub(super) fn repeat(&mut self, client: RpcClient) {
        let mut latest = self.latest.lock();
        if latest.number == self.current.number {
            *latest = Try::new(latest.number + 1, &self.request, client);
        }
        self.current = latest.clone();
    }
}
