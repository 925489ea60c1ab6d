//! Limits the messages and bytes in flight, for a subscription and for each of its endpoints.
//!
//! An endpoint's window starts at one batch (slow start), so that many connections do not all call a consumer that has just started or
//! is failing. Otherwise an instance that hangs would get a call on every connection (`an_instance_that_hangs_gets_few_calls`).

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

/// Messages and bytes in flight, and the most that may be.
#[derive(Debug)]
pub struct Window {
    state: Mutex<State>,
    freed: Notify,
}

#[derive(Clone, Copy, Debug)]
struct State {
    least: Amount,
    most: Amount,
    used: Amount,
    /// From `least` to `most`.
    limit: Amount,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Amount {
    messages: u32,
    bytes: usize,
}

/// A part of the window, which is returned on drop.
#[derive(Debug)]
pub struct Room {
    window: Arc<Window>,
    has: Amount,
    has_succeeded: Option<bool>,
}

impl Amount {
    const fn new(messages: u32, bytes: usize) -> Self {
        Self { messages: if messages == 0 { u32::MAX } else { messages }, bytes }
    }

    fn min(self, other: Self) -> Self {
        Self { messages: self.messages.min(other.messages), bytes: self.bytes.min(other.bytes) }
    }

    fn max(self, other: Self) -> Self {
        Self { messages: self.messages.max(other.messages), bytes: self.bytes.max(other.bytes) }
    }

    const fn doubled(self) -> Self {
        Self { messages: self.messages.saturating_mul(2), bytes: self.bytes.saturating_mul(2) }
    }

    const fn halved(self) -> Self {
        Self { messages: self.messages / 2, bytes: self.bytes / 2 }
    }
}

impl Window {
    /// A fixed window. If `messages` is 0, only the bytes are limited.
    #[must_use]
    pub fn new(messages: u32, bytes: usize) -> Arc<Self> {
        let most = Amount::new(messages, bytes);
        Self::between(most, most)
    }

    /// Starts at one batch, doubles with each success and halves with each failure. Both arguments are messages and bytes.
    #[must_use]
    pub fn slowly(batch: (u32, usize), most: (u32, usize)) -> Arc<Self> {
        let most = Amount::new(most.0, most.1);
        Self::between(Amount::new(batch.0, batch.1).min(most), most)
    }

    fn between(least: Amount, most: Amount) -> Arc<Self> {
        let state = State { least, most, used: Amount { messages: 0, bytes: 0 }, limit: least };
        Arc::new(Self { state: Mutex::new(state), freed: Notify::new() })
    }

    /// Takes the limits of another window. What is in flight still counts.
    pub fn resize_like(&self, other: &Self) {
        let other = *other.lock();
        let mut state = self.lock();
        let limit = if state.used.messages == 0 { other.least } else { state.limit.max(other.least).min(other.most) };
        *state = State { used: state.used, limit, ..other };
        self.freed.notify_one();
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes up to this much of the window, and waits while it is full.
    pub async fn room(self: &Arc<Self>, messages: u32, bytes: usize) -> Room {
        if let Some(room) = self.take(messages, bytes) {
            return room;
        }
        loop {
            let freed = self.freed.notified();
            if let Some(room) = self.take(messages, bytes) {
                return room;
            }
            freed.await;
        }
    }

    pub fn is_full(&self) -> bool {
        let State { used, limit, .. } = *self.lock();
        used.messages >= limit.messages || used.bytes >= limit.bytes
    }

    fn take(self: &Arc<Self>, messages: u32, bytes: usize) -> Option<Room> {
        let mut state = self.lock();
        let left = Amount {
            messages: state.limit.messages.saturating_sub(state.used.messages),
            bytes: state.limit.bytes.saturating_sub(state.used.bytes),
        };
        if left.messages == 0 || left.bytes == 0 {
            return None;
        }
        let has = Amount { messages: messages.min(left.messages), bytes: bytes.min(left.bytes) };
        state.used.messages += has.messages;
        state.used.bytes += has.bytes;
        drop(state);
        if has.messages < left.messages && has.bytes < left.bytes {
            // Another may want the rest.
            self.freed.notify_one();
        }
        Some(Room { window: Arc::clone(self), has, has_succeeded: None })
    }
}

impl Room {
    #[must_use]
    pub const fn messages(&self) -> u32 {
        self.has.messages
    }

    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.has.bytes
    }

    /// Resizes the room to what is sent. A single message may be larger than the room.
    pub fn fit(&mut self, messages: u32, bytes: usize) {
        let mut state = self.window.lock();
        state.used.messages = state.used.messages - self.has.messages + messages;
        state.used.bytes = state.used.bytes - self.has.bytes + bytes;
        drop(state);
        self.has = Amount { messages, bytes };
        self.window.freed.notify_one();
    }

    /// Records the result of the call, which resizes the window when the room is dropped.
    pub const fn ended(&mut self, has_succeeded: bool) {
        self.has_succeeded = Some(has_succeeded);
    }
}

impl Drop for Room {
    fn drop(&mut self) {
        let mut state = self.window.lock();
        let State { least, most, .. } = *state;
        state.used.messages -= self.has.messages;
        state.used.bytes -= self.has.bytes;
        match self.has_succeeded {
            Some(true) => state.limit = state.limit.doubled().min(most),
            Some(false) => state.limit = state.limit.halved().max(least),
            None => {}
        }
        drop(state);
        self.window.freed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn no_more_than_the_window() {
        let window = Window::new(10, 1000);
        let room = |messages, bytes| window.room(messages, bytes).now_or_never();
        let mut first = room(8, 500).unwrap();
        assert_eq!((first.messages(), first.bytes()), (8, 500));
        let second = room(8, 5000).unwrap();
        assert_eq!((second.messages(), second.bytes()), (2, 500));
        assert!(room(1, 1).is_none(), "nothing is left");
        drop(second);
        first.fit(1, 2000);
        assert!(room(1, 1).is_none(), "a single message may be larger, and then nothing goes beside it");
        drop(first);
        assert_eq!(room(100, 100).unwrap().messages(), 10);
    }

    #[test]
    fn it_begins_with_a_batch_doubles_and_is_halved() {
        let window = Window::slowly((10, 1000), (35, 1 << 20));
        let end = |well: Option<bool>| {
            let mut room = window.room(100, 1 << 20).now_or_never().unwrap();
            assert!(window.room(1, 1).now_or_never().is_none(), "nothing beside it");
            if let Some(well) = well {
                room.ended(well);
            }
            room.messages()
        };
        assert_eq!([Some(true), None, Some(true), Some(true), Some(true)].map(end), [10, 20, 20, 35, 35]);
        assert_eq!([Some(false), Some(false), Some(false), Some(true)].map(end), [35, 17, 10, 10]);
        let larger_batch = Window::slowly((1000, 1 << 20), (7, 500));
        let room = larger_batch.room(100, 1000).now_or_never().unwrap();
        assert_eq!((room.messages(), room.bytes()), (7, 500), "the window counts");
    }

    #[tokio::test]
    async fn everybody_has_a_turn() {
        let window = Window::new(3, 1 << 20);
        let most = Arc::new(std::sync::atomic::AtomicU32::new(0));
        let tasks: Vec<_> = (0..50)
            .map(|n| {
                let window = Arc::clone(&window);
                let most = Arc::clone(&most);
                tokio::spawn(async move {
                    for _ in 0..20 {
                        let mut room = window.room(1 + n % 4, 1000).await;
                        room.fit(1, 10);
                        most.fetch_max(window.lock().used.messages, std::sync::atomic::Ordering::SeqCst);
                        tokio::task::yield_now().await;
                    }
                })
            })
            .collect();
        for task in tasks {
            task.await.unwrap();
        }
        assert_eq!(window.lock().used, Amount { messages: 0, bytes: 0 });
        assert!((1..=3).contains(&most.load(std::sync::atomic::Ordering::SeqCst)));
    }
}
