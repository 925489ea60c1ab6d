//! Task tracking and the two shutdown signals.

use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Spawns the broker's tasks, so that shutdown can signal them and wait for them.
#[derive(Clone, Debug)]
pub struct TaskScope {
    pub handle: Handle,
    pub tasks: TaskTracker,
    /// Cancelled when shutdown begins: start no new work.
    pub stop: CancellationToken,
    /// Cancelled when the grace period ends: drop work in flight.
    pub abort: CancellationToken,
}

impl TaskScope {
    /// A new scope on the current runtime.
    pub fn current() -> Self {
        Self {
            handle: Handle::current(),
            tasks: TaskTracker::new(),
            stop: CancellationToken::new(),
            abort: CancellationToken::new(),
        }
    }

    /// Spawns a tracked task that is cancelled when shutdown begins.
    pub fn spawn_until_stop(&self, task: impl Future<Output = ()> + Send + 'static) {
        let stop = self.stop.clone();
        self.spawn(async move { stop.run_until_cancelled(task).await.unwrap_or_default() });
    }

    /// Spawns a tracked task. Callable from any thread.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn_on(task, &self.handle);
    }
}
