//! Task tracking and the two shutdown signals.
//!
//! A broker runs these tasks and threads:
//!
//! | Task | Count |
//! |---|---|
//! | Thrift listener, HTTP listener, reconciler, memory balancer, history sampler, problem log, exchange of trends and writer of run times (every 10 s), watchdog and janitor of unused records (every 30 s), watch on reserved consumers | 1 each |
//! | Client connection, including its waiting fetches | 1 per connection |
//! | `MessageSender`s | 1 per busy connection to a Thrift server or webhook, and 1 per stream until it has been idle for a second |
//! | Stream, with its heartbeats and checks if it is attached | 1 per consumer, and 2 per connection that streams share |
//! | Lookup of a subscriber's name | 1 per host that is being resolved, with a thread from a bounded number |
//! | Retry or `linger` timer | 1 per waiting worker |
//! | Sweep of the readers that a commit did not wake | 1 per partition with such a commit |
//! | Survey, which rebuilds the maps of filtered workers | 1 per partition, after many have started together |
//! | Reading ahead | 1 per worker that is reading a backlog, or applying a new ordering or filter |
//! | Keeper of a record | 1 per worker with rows to load or write |
//! | Calls that outlast a handover | 1 per worker with such calls, on the former owner and on the next |
//! | Writers of the history | Up to 2 per queue with unstored entries: one for deliveries, and one for delayed puts |
//! | Dead-letter writer | 1 per worker with letters to store |
//! | Sweeps of skipped and cancelled jobs | Up to 2 per worker with such jobs |
//! | Driver of retries | 1 per subscriber with pending letters, and 1 that starts them |
//! | Delayed-message `Worker` | 1 per partition with pending puts |
//! | Probe of a lock in PostgreSQL | 1 per locked queue |
//! | Outbox relay | 1 per outbox, and 1 per queue with a batch in flight |
//! | `CheckpointUpdater` | 1 while there are checkpoints to write |
//! | Expiry of registrations, of scanners and of backups | 1 each |
//! | Recorder of outages and sender of their events, which sleep while no subscriber needs them | 1 each |
//! | Movers of former failed attempts into the history | 1 for the data directory until it is done, and 1 for a shared store |
//! | Membership, balancer, load reports, and monitoring of the session, the store, the clock and the advertised address | A fixed number |
//! | Threads of the log, the journal and the ZooKeeper client | A fixed number. Three of them merge the runs of delayed and waiting messages for all queues, and two serve the history |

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
