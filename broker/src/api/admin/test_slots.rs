//! Limits the test events in progress: one per subscriber, and a few per broker.
//!
//! A test can hang for the subscriber's whole `call-timeout`. So that it cannot keep others out for that long, a new test takes over the
//! slot of one that has had it for [`PROTECTED`].

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use uuid::Uuid;

use crate::refusal::Refusal;

/// Tests are started by hand, and their connections are outside the memory budget of deliveries.
const SLOTS: usize = 8;
/// Outlasts the response of a healthy endpoint, and a person can wait that long to try again.
const PROTECTED: Duration = Duration::from_secs(5);

/// The tests in progress, oldest first.
#[derive(Debug, Default)]
pub(super) struct TestSlots(Mutex<Vec<Arc<Test>>>);

#[derive(Debug)]
struct Test {
    queue: Uuid,
    subscriber: String,
    began: Instant,
    lost: Notify,
}

/// Frees the slot on drop.
#[derive(Debug)]
pub(super) struct Slot<'a> {
    slots: &'a TestSlots,
    test: Arc<Test>,
}

impl TestSlots {
    pub(super) fn take(&self, queue: Uuid, subscriber: &str) -> Result<Slot<'_>, Refusal> {
        let mut tests = self.0.lock();
        let own = tests.iter().find(|test| test.queue == queue && test.subscriber == subscriber);
        let oldest = tests.first().filter(|_| tests.len() == SLOTS);
        if let Some(rival) = own.or(oldest).cloned() {
            if rival.began.elapsed() < PROTECTED {
                let running =
                    if own.is_some() { "another test of this subscriber is".to_owned() } else { format!("{SLOTS} tests are") };
                return Err(Refusal::busy(format!("{running} in progress: try again in {PROTECTED:?}")));
            }
            rival.lost.notify_one();
            tests.retain(|test| !Arc::ptr_eq(test, &rival));
        }
        let test = Arc::new(Test { queue, subscriber: subscriber.to_owned(), began: Instant::now(), lost: Notify::new() });
        tests.push(Arc::clone(&test));
        Ok(Slot { slots: self, test })
    }
}

impl Slot<'_> {
    /// Waits until another test has taken the slot.
    pub(super) async fn lost(&self) {
        self.test.lost.notified().await;
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        self.slots.0.lock().retain(|test| !Arc::ptr_eq(test, &self.test));
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::time::advance;

    use super::*;

    const QUEUE: Uuid = Uuid::nil();

    fn is_lost(slot: &Slot<'_>) -> bool {
        slot.lost().now_or_never().is_some()
    }

    #[tokio::test(start_paused = true)]
    async fn a_subscriber_has_one_slot() {
        let slots = TestSlots::default();
        let other = slots.take(Uuid::max(), "a").unwrap();
        let first = slots.take(QUEUE, "a").unwrap();
        assert!(slots.take(QUEUE, "a").unwrap_err().message.contains("this subscriber"));

        advance(PROTECTED).await;
        let second = slots.take(QUEUE, "a").unwrap();
        assert_eq!([&other, &first, &second].map(is_lost), [false, true, false]);
        drop(first);
        slots.take(QUEUE, "a").unwrap_err();
        drop(second);
        slots.take(QUEUE, "a").unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn hanging_tests_give_way_oldest_first() {
        let slots = TestSlots::default();
        let hanging: Vec<_> = (0..SLOTS).map(|n| slots.take(QUEUE, &n.to_string()).unwrap()).collect();
        assert!(slots.take(QUEUE, "new").unwrap_err().message.contains("8 tests"));

        advance(PROTECTED).await;
        let _new = slots.take(QUEUE, "new").unwrap();
        let lost: Vec<_> = (0..SLOTS).filter(|n| is_lost(&hanging[*n])).collect();
        assert_eq!(lost, [0]);
        assert_eq!(slots.0.lock().len(), SLOTS);
    }
}
