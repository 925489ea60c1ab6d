//! The message bytes of a call, together with the reservation that counts them.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use hqueue_protocol::stored::StoredSlice;

use crate::subscription::flow::TransitPermit;

/// The reservation is returned when the last reference is dropped.
#[derive(Debug)]
pub struct Bodies {
    pub slices: Arc<Vec<StoredSlice>>,
    /// They are part of a frame that a stream is writing, so cancelling the call would not free them.
    pub is_framed: AtomicBool,
    pub memory: TransitPermit,
}

impl Bodies {
    pub fn new(slices: Vec<StoredSlice>, memory: TransitPermit) -> Arc<Self> {
        Arc::new(Self { slices: Arc::new(slices), is_framed: false.into(), memory })
    }

    /// Ties the reservation to bytes that were taken or encoded from these, for code that may keep them for a while.
    pub fn reserve_for(self: Arc<Self>, bytes: Bytes) -> Bytes {
        Bytes::from_owner(Reserved { bytes, _bodies: self })
    }
}

struct Reserved {
    bytes: Bytes,
    _bodies: Arc<Bodies>,
}

impl AsRef<[u8]> for Reserved {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::subscription::flow::DeliveryBudget;

    #[test]
    fn the_reservation_lasts_as_long_as_any_of_the_bytes() {
        let budget = DeliveryBudget::new(1 << 30);
        let bodies = Bodies::new(Vec::new(), budget.reserve(1000).now_or_never().unwrap());
        let part = bodies.reserve_for(Bytes::from_static(b"body")).slice(1..);
        assert!(budget.used() > 0);
        drop(part);
        assert_eq!(budget.used(), 0);
    }
}
