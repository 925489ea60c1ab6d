//! Keeps pipelined puts in order while some of them wait or are forwarded.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use tokio::sync::watch;

/// The puts that must stay in order: those with the same connection, queue and requested partition.
type Pipeline = (SocketAddr, Vec<u8>, Option<i16>);
/// The address that a put has been forwarded to. The channel closes when the put can no longer be overtaken.
type Progress = watch::Receiver<Option<String>>;

#[derive(Debug, Default)]
pub(super) struct PutOrder {
    /// The last ticket of each pipeline.
    tails: Mutex<HashMap<Pipeline, Progress>>,
    /// Lets the common case, in which no put waits, skip the lock.
    tickets: AtomicUsize,
}

impl PutOrder {
    /// Whether a new put has no earlier one to wait for.
    pub(super) fn is_clear(&self, peer: SocketAddr, queue: &[u8], partition: Option<i16>) -> bool {
        self.tickets.load(Ordering::Acquire) == 0 || !self.tails.lock().contains_key(&(peer, queue.to_vec(), partition))
    }

    pub(super) fn join(self: &Arc<Self>, peer: SocketAddr, queue: &[u8], partition: Option<i16>) -> Ticket {
        let pipeline = (peer, queue.to_vec(), partition);
        let (progress, tail) = watch::channel(None);
        self.tickets.fetch_add(1, Ordering::AcqRel);
        let previous = self.tails.lock().insert(pipeline.clone(), tail);
        Ticket { order: Arc::clone(self), pipeline, previous, progress }
    }
}

/// A put's place in its pipeline. Dropping it lets the next put proceed.
#[derive(Debug)]
pub(super) struct Ticket {
    order: Arc<PutOrder>,
    pipeline: Pipeline,
    previous: Option<Progress>,
    progress: watch::Sender<Option<String>>,
}

impl Ticket {
    /// Waits until the previous put is done, or is in flight to the same broker `address`, whose connection keeps the order.
    pub(super) async fn turn(&mut self, address: Option<&str>) {
        self.progress.send_replace(None);
        if let Some(previous) = &mut self.previous {
            // An error means that its ticket was dropped.
            let _ = previous.wait_for(|sent_to| address.is_some() && sent_to.as_deref() == address).await;
        }
        self.progress.send_replace(address.map(str::to_owned));
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let mut tails = self.order.tails.lock();
        if tails.get(&self.pipeline).is_some_and(|tail| tail.same_channel(&self.progress.subscribe())) {
            tails.remove(&self.pipeline);
        }
        self.order.tickets.fetch_sub(1, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn puts_overlap_only_on_their_way_to_the_same_broker() {
        let (order, peer) = (Arc::new(PutOrder::default()), ([127, 0, 0, 1], 1).into());
        let may_go = |ticket: &mut Ticket, address| ticket.turn(address).now_or_never().is_some();
        let [mut first, mut second, mut third] = [(); 3].map(|()| order.join(peer, b"q", Some(0)));
        assert!(!order.is_clear(peer, b"q", Some(0)) && order.is_clear(peer, b"q", Some(1)));
        assert!(!may_go(&mut second, Some("a")));
        assert!(may_go(&mut first, Some("a")) && may_go(&mut second, Some("a")));
        assert!(!may_go(&mut third, Some("b")) && !may_go(&mut third, None));
        drop((first, second));
        assert!(may_go(&mut third, None) && !order.is_clear(peer, b"q", Some(0)));
        drop(third);
        assert!(order.tails.lock().is_empty());
    }
}
