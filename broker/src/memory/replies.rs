//! Bounds the memory of scans and fetches, from the read until the reply has been written.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hqueue_protocol::server::FREE_BYTES;
use hqueue_protocol::stored::StoredSlice;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::MemoryPlan;
use crate::refusal::Refusal;

/// Shorter than the timeout of a forwarded call, so that the client learns the reason.
const WAIT_TIMEOUT: Duration = Duration::from_secs(8);

/// One permit is one byte.
#[derive(Debug)]
pub struct ReplyBudget {
    replies: Arc<Semaphore>,
    read_ahead: Arc<Semaphore>,
    capacity: usize,
    reply_bytes: usize,
    /// Reserved before a read, which can overshoot by one message.
    per_read: u32,
}

/// Memory that is returned to the budget on drop.
#[derive(Debug)]
pub struct Reservation(OwnedSemaphorePermit);

impl ReplyBudget {
    pub fn new(plan: &MemoryPlan, max_message_bytes: usize) -> Arc<Self> {
        let reply_bytes = (plan.replies / 32).clamp(256 << 10, 8 << 20);
        Arc::new(Self {
            replies: Arc::new(Semaphore::new(plan.replies)),
            read_ahead: Arc::new(Semaphore::new(plan.read_ahead)),
            capacity: plan.replies + plan.read_ahead,
            reply_bytes,
            per_read: u32::try_from((reply_bytes + max_message_bytes).min(plan.replies)).unwrap_or(u32::MAX),
        })
    }

    /// The size limit of a reply, unless its only message is larger.
    pub fn reply_bytes(&self) -> usize {
        self.reply_bytes
    }

    pub fn used(&self) -> usize {
        self.capacity - self.replies.available_permits() - self.read_ahead.available_permits()
    }

    /// Waits for the memory to read one reply.
    pub async fn reserve(&self) -> Result<Reservation, Refusal> {
        match tokio::time::timeout(WAIT_TIMEOUT, Arc::clone(&self.replies).acquire_many_owned(self.per_read)).await {
            Ok(Ok(permit)) => Ok(Reservation(permit)),
            _ => Err(Refusal::busy("other scans and fetches are using the memory for replies: retry, or raise --memory-limit")),
        }
    }

    /// Reserves memory for what a scanner keeps until its next call, if there is room.
    pub fn try_read_ahead(&self, bytes: usize) -> Option<Reservation> {
        Arc::clone(&self.read_ahead).try_acquire_many_owned(bytes.try_into().ok()?).ok().map(Reservation)
    }
}

impl Reservation {
    /// Keeps the size of `reply` reserved until its last slice is dropped, and returns the rest now.
    pub fn attach(mut self, reply: &mut [StoredSlice]) {
        let size: usize = reply.iter().map(|slice| slice.bytes.len()).sum();
        if size > FREE_BYTES
            && let Some(last) = reply.last_mut()
            && let Some(_permit) = self.0.split(size.min(self.0.num_permits()))
        {
            last.bytes = Bytes::from_owner(Reserved { bytes: std::mem::take(&mut last.bytes), _permit });
        }
    }
}

struct Reserved {
    bytes: Bytes,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Reserved {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use hqueue_protocol::generated::TErrorCode;
    use hqueue_protocol::id::MessageId;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_unsent_reply_holds_its_size() {
        let budget = ReplyBudget::new(&MemoryPlan::new(Some(64 << 20), None, 1 << 20), 16_000_000);
        let mut reply = [StoredSlice { bytes: vec![7; 100_000].into(), count: 1, first: MessageId::MIN, last: MessageId::MIN }];
        budget.reserve().await.unwrap().attach(&mut reply);
        assert!(budget.used() == 100_000 && reply[0].bytes == vec![7; 100_000]);
        assert_eq!(budget.reserve().await.unwrap_err().code, TErrorCode::BUSY);
        drop(reply);
        budget.reserve().await.unwrap();
        assert_eq!(budget.used(), 0);
    }
}
