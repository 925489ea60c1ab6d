//! Keeps the usual run times of tasks in the history, so that jobs that hang are still noticed after a restart.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt};
use tokio::time::{sleep, timeout};

use crate::api::context::Context;
use crate::subscription::Subscription;

/// No job is overdue within a minute, so the stored times are known well before they are needed.
const INTERVAL: Duration = Duration::from_secs(10);
/// A working store takes milliseconds, and a locked table must not keep the other queues waiting.
const PATIENCE: Duration = Duration::from_secs(2);
/// The figures are not worth more of a shutdown's time.
const STOP_PATIENCE: Duration = Duration::from_secs(1);
/// Hides the round trips to the store, and leaves most of its connections to puts.
const CONCURRENT_SUBSCRIBERS: usize = 4;

/// Ends shortly after the broker has begun to stop.
pub async fn keep_run_times(context: Arc<Context>) {
    let rounds = async {
        loop {
            sleep(INTERVAL).await;
            sync_all(&context, false).await;
        }
    };
    context.scope.stop.run_until_cancelled(rounds).await;
    let _ = timeout(STOP_PATIENCE, sync_all(&context, true)).await;
}

async fn sync_all(context: &Context, is_last_chance: bool) {
    let mut all: Vec<_> = context.registry.queues().iter().flat_map(|queue| queue.subscriptions()).collect();
    all.retain(|subscription| subscription.reporter().tasks.is_enabled());
    stream::iter(all).for_each_concurrent(CONCURRENT_SUBSCRIBERS, |subscription| sync(subscription, is_last_chance)).await;
}

/// The next round tries again after a failure, and the history reports its own trouble with the store.
async fn sync(subscription: Arc<Subscription>, is_last_chance: bool) {
    let reporter = subscription.reporter();
    if let Ok(Err(error)) = timeout(PATIENCE, reporter.tasks.sync_run_times(&reporter.calls, is_last_chance)).await {
        tracing::debug!(queue = reporter.queue, subscriber = reporter.name, "the run times of tasks are not stored: {error}");
    }
}
