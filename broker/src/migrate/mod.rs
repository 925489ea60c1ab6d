//! Copies the data directory of a stopped standalone broker into PostgreSQL. This is not a stable API.
//!
//! Nothing is translated. Messages keep their ids, running numbers and arrival times, and nodes their payloads and versions, so
//! everything that refers to them stays valid. The cluster keeps its id, and with it the outboxes that it owns.

mod error;
mod source;

use std::path::Path;

use futures_util::future::BoxFuture;
use hqueue_postgres::{Loader, PostgresUrl, QueueLoader, RowKind};
use hqueue_storage::log::{ExportedQueue, ExportedRows};
use hqueue_storage::store::QueueSpec;

pub use self::error::MigrationError;
use self::source::Source;

/// Receives the progress of [`migrate`].
pub trait MigrationObserver: Send {
    /// A queue with this many messages is next.
    fn queue_started(&mut self, messages: u64);

    /// This many more of them were read.
    fn advanced(&mut self, messages: u64);

    /// The database has the queue, and its counts match.
    fn queue_copied(&mut self, queue: &str, messages: u64);

    /// Describes data that the source could not serve either, and that is not in the copy.
    fn left_out(&mut self, description: &str);
}

/// The caller keeps brokers away from `data`. If this fails or is cancelled, no broker serves the copy, and it can be called again.
pub fn migrate<'a>(
    data: &'a Path,
    url: PostgresUrl,
    observer: &'a mut dyn MigrationObserver,
) -> BoxFuture<'a, Result<(), MigrationError>> {
    Box::pin(async move {
        let source = Source::open(data).await?;
        let queues = source.queues().await?;
        let loader = Loader::begin(url).await?;
        loader.store_nodes(&source.nodes().await?).await?;
        for spec in queues {
            let copied = copy_queue(&source, &loader, &spec, observer).await;
            copied.map_err(|error| MigrationError::Queue { name: spec.name, error: Box::new(error) })?;
        }
        // The queues that were copied are no longer listed.
        for stored in source.export.store().stored_queues().await? {
            observer.left_out(&format!("{} belongs to no queue, and is not copied", stored.path.display()));
        }
        Ok(loader.finish().await?)
    })
}

async fn copy_queue(
    source: &Source,
    loader: &Loader,
    spec: &QueueSpec,
    observer: &mut dyn MigrationObserver,
) -> Result<(), MigrationError> {
    let name = &spec.name;
    loader.register_queue(name, spec.uid).await?;
    if source.export.lacks(name) {
        observer.left_out(&format!("the backup was taken without queue {name}, which stays offline until you drop it"));
        return Ok(());
    }
    let mut queue = source.open_queue(spec).await?;
    observer.queue_started(queue.messages());
    let mut copy = QueueLoader::begin(loader, spec.uid, queue.partitions()).await?;
    copy.store_receipts(queue.receipts()).await?;
    copy_rows(queue.delayed_rows().await?, RowKind::Delayed, &mut copy).await?;
    copy_rows(queue.waiting_rows().await?, RowKind::Waiting, &mut copy).await?;
    copy_history(&queue, &mut copy).await?;
    while let Some(blocks) = queue.next_blocks().await? {
        for block in blocks {
            copy.add_block(&block).await?;
            observer.advanced(block.count.into());
        }
    }
    copy.finish(queue.messages()).await?;
    observer.queue_copied(name, queue.messages());
    if let Some(damage) = queue.damage() {
        observer.left_out(&format!("queue {name} is copied without its damaged parts: {damage}"));
    }
    if let Some(damage) = queue.history_damage() {
        observer.left_out(&format!("queue {name} is copied without a part of its history: {damage}"));
    }
    Ok(source.export.close_queue(queue).await?)
}

async fn copy_history(queue: &ExportedQueue, copy: &mut QueueLoader<'_>) -> Result<(), MigrationError> {
    let mut rows = queue.history_after(None).await?;
    while let Some(last) = rows.last().cloned() {
        for row in rows {
            copy.add_history(row).await?;
        }
        rows = queue.history_after(Some(&last)).await?;
    }
    Ok(())
}

async fn copy_rows(mut table: ExportedRows, kind: RowKind, copy: &mut QueueLoader<'_>) -> Result<(), MigrationError> {
    while let Some((partition, rows)) = table.next_rows().await? {
        for row in rows {
            copy.add_row(kind, partition, row).await?;
        }
    }
    Ok(())
}
