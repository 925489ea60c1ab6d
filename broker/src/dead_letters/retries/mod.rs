//! Gives dead jobs new attempts, without a command that waits for them.
//!
//! 1. `commands` replaces a job's letter by a *pending* copy, which says when the next attempt is due. That is all that `retry` does.
//! 2. While a subscriber has pending letters, the owner of the dead-letter queue runs a `driver` for it. That chooses the due ones in its
//!    `window`, and offers each to the worker of its partition through `owners`. An offer is one attempt.
//! 3. A success removes the letter. A failure replaces it with another pending copy, and the last failure with an ordinary letter.
//!
//! `cancellation` removes the letters of cancelled retries, but only once no attempt can succeed any more.
//!
//! So a letter exists until its job succeeds or is cancelled. After a crash, the next owner finds the pending letters in its index and goes
//! on. It may repeat an attempt whose result was not stored.

mod cancellation;
mod commands;
mod driver;
mod owners;
mod window;

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use self::driver::Driver;
pub(super) use self::owners::Owners;
pub use self::owners::offer_retries_local;
use super::DeadLetters;
use crate::memory::Budget;
use crate::tasks::TaskScope;

/// A queue and one of its subscribers.
type Subject = (String, String);

/// Starts the drivers of this broker.
#[derive(Debug)]
pub struct Retries {
    letters: DeadLetters,
    memory: Budget,
    scope: TaskScope,
    /// Wakes each running driver.
    drivers: Mutex<HashMap<Subject, Arc<Notify>>>,
}

impl Retries {
    pub fn start(letters: DeadLetters, memory: Budget, scope: &TaskScope) {
        let retries = Arc::new(Self { letters, memory, scope: scope.clone(), drivers: Mutex::default() });
        scope.spawn_until_stop(async move {
            loop {
                retries.letters.registry.has_retries.notified().await;
                retries.wake_drivers();
            }
        });
    }

    fn wake_drivers(self: &Arc<Self>) {
        for letters in self.letters.registry.queues().into_iter().filter(|queue| queue.owns(0)) {
            let (Some(index), Some(queue)) = (&letters.letters, letters.name.dead_letter_of()) else { continue };
            for subscriber in index.subscribers_with_pending() {
                self.wake((queue.to_string(), subscriber));
            }
        }
    }

    fn wake(self: &Arc<Self>, subject: Subject) {
        match self.drivers.lock().entry(subject.clone()) {
            Entry::Occupied(running) => running.get().notify_one(),
            Entry::Vacant(slot) => {
                let wakeup = Arc::clone(slot.insert(Arc::default()));
                let retries = Arc::clone(self);
                self.scope.spawn_until_stop(async move {
                    Driver::new(&retries.letters, &retries.memory, &subject).run(&wakeup).await;
                    retries.drivers.lock().remove(&subject);
                    // A command may have come after the driver's last look.
                    retries.letters.registry.has_retries.notify_one();
                });
            }
        }
    }
}
