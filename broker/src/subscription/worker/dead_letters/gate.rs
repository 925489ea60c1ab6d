//! Lets the dead letters of a subscription's partitions be written together, within a bound on their memory.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use tokio::sync::{Mutex, MutexGuard, Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep_until};

/// The total size of the letters that are written together.
const ROOM_BYTES: u32 = 1 << 20;
/// The memory of a write, apart from the message.
pub(super) const WRITE_BYTES: usize = 4 << 10;
/// A larger letter gains little from sharing a sync.
const MAX_SHARED_BYTES: u32 = ROOM_BYTES / 4;
const GATHER: Duration = Duration::from_millis(10);

#[derive(Debug)]
pub struct LetterGate {
    turn: Mutex<()>,
    room: Semaphore,
    /// The last write succeeded. Until then the dead-letter queue may be missing or offline, and one write at a time finds that out.
    is_open: AtomicBool,
    gather_until: parking_lot::Mutex<Instant>,
}

/// The right to read the next batch.
#[derive(Debug)]
pub(super) struct LetterPass<'a>(&'a LetterGate, MutexGuard<'a, ()>);

impl Default for LetterGate {
    fn default() -> Self {
        Self {
            turn: Mutex::default(),
            room: Semaphore::new(ROOM_BYTES as usize),
            is_open: false.into(),
            gather_until: Instant::now().into(),
        }
    }
}

impl LetterGate {
    pub fn is_open(&self) -> bool {
        self.is_open.load(Relaxed)
    }

    /// Waits briefly for further letters. All partitions that are waiting continue together.
    pub(super) async fn gather(&self) {
        let deadline = {
            let mut until = self.gather_until.lock();
            let now = Instant::now();
            if *until <= now {
                *until = now + GATHER;
            }
            *until
        };
        sleep_until(deadline).await;
    }

    pub(super) async fn enter(&self) -> LetterPass<'_> {
        LetterPass(self, self.turn.lock().await)
    }
}

impl<'a> LetterPass<'a> {
    /// Runs the write of a batch of this size. The turn passes on before the write if there is room, and otherwise after it.
    pub async fn write(self, bytes: usize, write: impl Future<Output = Result<(), String>>) -> Result<(), String> {
        let gate = self.0;
        let _held = self.share(bytes).await;
        let result = write.await;
        gate.is_open.store(result.is_ok(), Relaxed);
        result
    }

    async fn share(self, bytes: usize) -> Result<SemaphorePermit<'a>, MutexGuard<'a, ()>> {
        let Self(gate, turn) = self;
        match u32::try_from(bytes + WRITE_BYTES) {
            Ok(bytes @ ..=MAX_SHARED_BYTES) if gate.is_open() => gate.room.acquire_many(bytes).await.map_err(|_| turn),
            _ => Err(turn),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::{pending, ready};

    use futures_util::FutureExt;
    use futures_util::future::join_all;

    use super::*;

    /// How many of 20 writes start while none ends.
    fn started(gate: &LetterGate, bytes: usize) -> usize {
        let count = Cell::new(0);
        let hang = || async {
            count.set(count.get() + 1);
            pending().await
        };
        assert!(join_all((0..20).map(|_| async { gate.enter().await.write(bytes, hang()).await })).now_or_never().is_none());
        count.get()
    }

    #[test]
    fn small_letters_are_written_together_while_writes_succeed() {
        let gate = LetterGate::default();
        let end_with = |result| async { gate.enter().await.write(1, ready(result)).await }.now_or_never().unwrap();
        assert_eq!(started(&gate, 100), 1);
        end_with(Ok(())).unwrap();
        assert_eq!([100, 200_000, 300_000].map(|bytes| started(&gate, bytes)), [20, 5, 1]);
        end_with(Err("offline".to_owned())).unwrap_err();
        assert_eq!(started(&gate, 100), 1);
    }
}
