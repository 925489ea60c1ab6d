//! Bounds the memory of scans and fetches, from the read until the reply has been written.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hqueue_budget::{Budget, Reservation, Tenant};
use hqueue_protocol::server::{FREE_BYTES, RequestThrottle};
use hqueue_protocol::stored::StoredSlice;

use super::ledger::Ledger;
use super::limit::Limit;
use super::table::{Use, cost};
use crate::origin::Origin;
use crate::refusal::Refusal;

/// Shorter than the timeout of a forwarded call, so that the client learns the reason.
const WAIT_TIMEOUT: Duration = Duration::from_secs(8);
/// How often a waiting read checks whether it is waiting for other clients.
const CONTENTION_CHECK: Duration = Duration::from_millis(250);

/// Counts bytes. One client gets half of the replies' memory. If several stalled clients fill it, the server closes their connections.
#[derive(Debug)]
pub struct ReplyBudget {
    replies: Budget,
    /// For reads that another broker has forwarded. A reply in `replies` may be queued behind a read that this broker has forwarded,
    /// so two brokers would wait for each other if they shared it.
    forwarded: Budget,
    /// Reserved before another broker is asked for a reply. If that came out of `replies`, two brokers could wait for each other.
    relayed: Budget,
    polls: Budget,
    poll_connections: Budget,
    server: Arc<RequestThrottle>,
    read_ahead: Budget,
    reply_bytes: usize,
    /// Reserved before a read, which can overshoot by one message.
    per_read: usize,
}

/// Memory that is returned to the budget on drop.
#[derive(Debug)]
pub struct ReplyMemory(Reservation);

impl ReplyBudget {
    pub(super) fn new(ledger: &Ledger, max_message_bytes: usize, server: Arc<RequestThrottle>) -> Arc<Self> {
        let replies = ledger.budget(Use::Replies);
        let reply_bytes = (replies.capacity() / 32).clamp(256 << 10, 8 << 20);
        Arc::new(Self {
            replies,
            forwarded: ledger.budget(Use::ForwardedReplies),
            relayed: ledger.budget(Use::RelayedReplies),
            polls: ledger.budget(Use::Polls),
            poll_connections: ledger.budget(Use::RelayedPolls),
            server,
            read_ahead: ledger.budget(Use::ScannerBuffers),
            reply_bytes,
            per_read: reply_bytes + max_message_bytes,
        })
    }

    /// The size limit of a reply, unless its only message is larger.
    pub fn reply_bytes(&self) -> usize {
        self.reply_bytes
    }

    /// Waits for the memory to read one reply.
    pub async fn reserve(&self, origin: Origin, tenant: Tenant) -> Result<ReplyMemory, Refusal> {
        let budget = match origin {
            Origin::Client => &self.replies,
            Origin::Broker => &self.forwarded,
        };
        self.reserve_from(budget, tenant).await
    }

    /// Waits for the memory to get one reply from another broker.
    pub async fn reserve_relayed(&self, tenant: Tenant) -> Result<ReplyMemory, Refusal> {
        self.reserve_from(&self.relayed, tenant).await
    }

    async fn reserve_from(&self, budget: &Budget, tenant: Tenant) -> Result<ReplyMemory, Refusal> {
        let message = "unread replies and other reads are using the memory for replies: retry, or raise --memory-limit";
        tokio::select! {
            biased;
            reservation = budget.reserve(tenant, self.per_read) => Ok(ReplyMemory(reservation)),
            () = self.contend_until_timeout(budget) => Err(Limit::Replies.busy(tenant.peer, message)),
        }
    }

    /// Has the server close stalled readers while the budget is full. A client that waits only for its own share closes nobody.
    async fn contend_until_timeout(&self, budget: &Budget) {
        let start = tokio::time::Instant::now();
        while start.elapsed() < WAIT_TIMEOUT {
            let _contention = budget.is_full().then(|| self.server.contend_for_replies());
            tokio::time::sleep(CONTENTION_CHECK).await;
        }
    }

    /// Counts a reply that is already in memory, if there is room for it.
    pub fn try_hold(&self, tenant: Tenant, reply: Bytes) -> Option<Bytes> {
        if reply.len() <= FREE_BYTES {
            Some(reply)
        } else {
            Some(ReplyMemory(self.replies.try_reserve(tenant, reply.len())?).hold(reply))
        }
    }

    /// Admits a fetch that is about to wait for messages.
    pub fn poll(&self, tenant: Tenant) -> Result<Reservation, Refusal> {
        self.polls.try_fit(tenant, cost::POLL).map_err(|_| {
            let limit = format!("one client may have {}, or fewer while others wait too", self.polls.share() / cost::POLL);
            Limit::Polls.busy(tenant.peer, format!("too many long polls are waiting: {limit}; retry, or raise --memory-limit"))
        })
    }

    pub fn try_poll_connection(&self, tenant: Tenant) -> Option<Reservation> {
        self.poll_connections.try_fit(tenant, cost::RELAYED_POLL).ok()
    }

    /// Reserves memory for what a scanner keeps until its next call, if there is room.
    pub fn try_read_ahead(&self, bytes: usize) -> Option<Reservation> {
        self.read_ahead.try_fit(Tenant::BROKER, bytes).ok()
    }
}

impl ReplyMemory {
    /// Like [`attach`](Self::attach), for an encoded reply.
    pub fn hold(mut self, reply: Bytes) -> Bytes {
        self.0.shrink_to(reply.len());
        Bytes::from_owner(Reserved { bytes: reply, _memory: self.0 })
    }

    /// Keeps the size of `reply` reserved until its last slice is dropped, and returns the rest now.
    pub fn attach(mut self, reply: &mut [StoredSlice]) {
        let size: usize = reply.iter().map(|slice| slice.bytes.len()).sum();
        if size > FREE_BYTES
            && let Some(last) = reply.last_mut()
        {
            self.0.shrink_to(size);
            last.bytes = Bytes::from_owner(Reserved { bytes: std::mem::take(&mut last.bytes), _memory: self.0 });
        }
    }
}

struct Reserved {
    bytes: Bytes,
    _memory: Reservation,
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
        let budget = ReplyBudget::new(&Ledger::standalone(64 << 20), 16_000_000, RequestThrottle::new(1));
        let tenant = Tenant::anonymous(None, b"q");
        let mut reply = [StoredSlice { bytes: vec![7; 100_000].into(), count: 1, first: MessageId::MIN, last: MessageId::MIN }];
        budget.reserve(Origin::Client, tenant).await.unwrap().attach(&mut reply);
        assert!(budget.replies.used() == 100_000 && reply[0].bytes == vec![7; 100_000]);
        assert_eq!(budget.reserve(Origin::Client, tenant).await.unwrap_err().code, TErrorCode::BUSY);
        drop(reply);
        budget.reserve(Origin::Client, tenant).await.unwrap();
        assert_eq!(budget.replies.used(), 0);
    }
}
