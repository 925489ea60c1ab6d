//! What a scan carries from one partition to the next.

use hqueue_protocol::client::RpcClient;
use hqueue_protocol::rpc::{Identify, IdentifyArgs};

use crate::error::{Error, ErrorCode};

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Origin {
    /// A page has arrived, so the broker's address is right and an outage is worth waiting out.
    pub(super) has_begun: bool,
    /// A scan of one partition can continue in a queue that was created again. One of several would skip those that it has passed.
    has_several_partitions: bool,
    queue_created_ms: Option<i64>,
}

impl Origin {
    pub(super) fn new(partitions: usize) -> Self {
        Self { has_several_partitions: partitions > 1, ..Self::default() }
    }

    /// Fails if the queue has been created again since the first check.
    pub(super) async fn check(&mut self, client: &RpcClient, queue: &str) -> Result<(), Error> {
        if !self.has_several_partitions {
            return Ok(());
        }
        let created_ms = client.call::<Identify>(&IdentifyArgs { queue_name: queue.into() }).await?.queue_created_ms;
        if created_ms.is_some_and(|now| *self.queue_created_ms.get_or_insert(now) != now) {
            let message = format!("queue {queue} was dropped and created again during the scan");
            return Err(Error::Refused { code: ErrorCode::NotFound, message });
        }
        Ok(())
    }
}
