//! Generic items, used with concrete types.

use hqueue::{Listeners, Message, MessageListener};
use hqueue_protocol::client::RpcClient;
use hqueue_protocol::rpc::{ListQueues, ListQueuesArgs};
use hqueue_storage::file_queue::{FileQueue, FileQueueError};

struct Listener;

impl MessageListener for Listener {
    type Error = std::io::Error;

    async fn consume(&self, _: &Message) -> Result<(), Self::Error> {
        Ok(())
    }
}

fn listeners() -> Listeners {
    Listeners::one(Listener).and(|_: &Message| Err("failed"))
}

fn offer_all(queue: &mut FileQueue) -> Result<(), FileQueueError> {
    queue.offer_all(&["a", "b"])
}

async fn call(client: &RpcClient) {
    client.call::<ListQueues>(&ListQueuesArgs {}).await;
}
