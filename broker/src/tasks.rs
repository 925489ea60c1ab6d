//! Task tracking and the two shutdown signals.

use futures_util::future::BoxFuture;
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
        self.spawn_until(self.stop.clone(), Box::pin(task));
    }

    /// Spawns a tracked task that is cancelled when the grace period ends.
    pub fn spawn_until_abort(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_until(self.abort.clone(), Box::pin(task));
    }

    /// Spawns a tracked task. Callable from any thread.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        // Boxed, so that Tokio's task machinery is compiled once instead of for every task.
        self.tasks.spawn_on(Box::pin(task) as BoxFuture<'static, ()>, &self.handle);
    }

    fn spawn_until(&self, end: CancellationToken, task: BoxFuture<'static, ()>) {
        self.spawn(async move { end.run_until_cancelled(task).await.unwrap_or_default() });
    }
}
