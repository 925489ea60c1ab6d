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
    /// Spawns a tracked task. Callable from any thread.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn_on(task, &self.handle);
    }
}
