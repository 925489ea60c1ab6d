//! Watches the outbox on a connection of its own: counts the rows for the report, and finds those that polls cannot see.

use std::convert::Infallible;
use std::time::Duration;

use hqueue_postgres::Error;
use hqueue_postgres::outbox::{Backlog, Census, Session, Source};
use hqueue_protocol::generated::TOutboxBacklog;
use hqueue_protocol::text::sanitized;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::feeds::Feeds;
use super::step::Host;
use crate::api::RelayState;

/// Counting takes at most a tenth of the time.
const COUNT_INTERVAL: Duration = Duration::from_secs(1);
/// A sweep may have to skip all deleted rows that an old snapshot keeps, so it takes at most a hundredth of the time.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);
const NAMELESS: &str = "the queue name is empty";

pub async fn survey(source: &Source, session: &Session, host: &Host, feeds: &Mutex<Feeds>) -> Result<Infallible, Error> {
    // A relay that fails at once keeps showing its error.
    sleep(COUNT_INTERVAL).await;
    let mut census = Census::open(source).await?;
    tracing::info!(database = host.report.database, "relaying the outbox");
    let mut next_sweep = Instant::now() + SWEEP_INTERVAL;
    let mut next_nameless = next_sweep;
    loop {
        if next_nameless <= Instant::now() {
            let began = Instant::now();
            let ids = census.nameless().await?;
            next_nameless = Instant::now() + SWEEP_INTERVAL.max(99 * began.elapsed());
            if !ids.is_empty() {
                host.report.warn_of_failures("", ids.len(), NAMELESS);
                session.fail(ids.into_iter().map(|id| (id, NAMELESS.to_owned())).collect()).await?;
            }
        }
        if next_sweep <= Instant::now() {
            let began = Instant::now();
            for (queue, first_id) in census.sweep().await? {
                let exists = host.broker.registry.contains(&queue);
                feeds.lock().find(queue, first_id, exists);
            }
            next_sweep = Instant::now() + SWEEP_INTERVAL.max(99 * began.elapsed());
        }
        let ranges = feeds.lock().ranges();
        let began = Instant::now();
        let backlogs = census.count(ranges).await?;
        let describe = |Backlog { queue, waiting, oldest_seconds, failed }| {
            let refusal = feeds.lock().cause(&queue).filter(|_| waiting > 0);
            TOutboxBacklog {
                database: Some(host.report.database.clone()),
                code: refusal.as_ref().map(|refusal| refusal.code.0),
                cause: refusal.map(|refusal| refusal.message),
                queue: Some(sanitized(&queue, 256)),
                waiting: Some(waiting),
                oldest_seconds: Some(oldest_seconds.into()),
                failed: Some(failed),
            }
        };
        host.report.set(RelayState::Active(backlogs.into_iter().map(describe).collect()));
        sleep(COUNT_INTERVAL.max(9 * began.elapsed())).await;
    }
}
