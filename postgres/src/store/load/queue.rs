//! Stores one queue as if its owner had just released every partition.

use hqueue_storage::HistoryRow;
use hqueue_storage::dedup::Receipt;
use hqueue_storage::delayed::Row;
use hqueue_storage::engine::Summary;
use hqueue_storage::store::Block;
use uuid::Uuid;

use super::Loader;
use super::blocks::{self, BlockRow};
use crate::connection::Parameters;
use crate::error::{Error, ErrorKind};
use crate::store::columns::{Id, column, encode_topics, signed};
use crate::store::history::{self, Columns};
use crate::store::saved::Saved;
use crate::store::tables::{HAS_LZ4, Table};

/// Rows are sent once they take this much memory. A broker's statements have the same size.
const STATEMENT_BYTES: usize = 4 << 20;

/// The two tables of a queue that are stored in `delayed`.
#[derive(Clone, Copy, Debug)]
pub enum RowKind {
    Delayed,
    Waiting,
}

#[derive(Debug)]
struct TableRow {
    queue: Vec<u8>,
    partition: i16,
    key: Vec<u8>,
    value: Vec<u8>,
}

#[derive(Debug)]
pub struct QueueLoader<'a> {
    loader: &'a Loader,
    table: Table,
    partitions: Vec<Summary>,
    unsent_blocks: Vec<BlockRow>,
    unsent_rows: Vec<TableRow>,
    unsent_history: Vec<HistoryRow>,
    unsent_bytes: usize,
    added_rows: u64,
    added_history: u64,
}

impl<'a> QueueLoader<'a> {
    /// Creates the table of a [registered](Loader::register_queue) queue. The `bytes` of each partition are those before its first block.
    pub async fn begin(loader: &'a Loader, uid: Uuid, partitions: Vec<Summary>) -> Result<Self, Error> {
        let table = Table::of(uid);
        let has_lz4 = !loader.query(HAS_LZ4, &[]).await?.is_empty();
        loader.script(&table.definition(has_lz4)).await?;
        Ok(Self {
            loader,
            table,
            partitions,
            unsent_blocks: Vec::new(),
            unsent_rows: Vec::new(),
            unsent_history: Vec::new(),
            unsent_bytes: 0,
            added_rows: 0,
            added_history: 0,
        })
    }

    /// The blocks of a partition must be added in order.
    pub async fn add_block(&mut self, block: &Block) -> Result<(), Error> {
        let invalid = |reason: &str| {
            Error::new(ErrorKind::Rejected, format!("the block at {} of partition {}: {reason}", block.first, block.partition))
        };
        let summary = usize::try_from(block.partition).ok().and_then(|index| self.partitions.get_mut(index));
        let summary = summary.ok_or_else(|| invalid("there is no such partition"))?;
        for row in blocks::split(block, summary).map_err(|error| invalid(&error.to_string()))? {
            let bytes = size_of::<BlockRow>() + row.body.len();
            self.unsent_blocks.push(row);
            self.count_unsent(bytes).await?;
        }
        Ok(())
    }

    pub async fn add_row(&mut self, kind: RowKind, partition: i16, (key, value): Row) -> Result<(), Error> {
        let queue = match kind {
            RowKind::Delayed => self.table.key.clone(),
            RowKind::Waiting => self.table.waiting_key(),
        };
        // The copies do not keep the reader's larger buffers alive.
        self.unsent_rows.push(TableRow { queue, partition, key: key.to_vec(), value: value.to_vec() });
        self.added_rows += 1;
        self.count_unsent(size_of::<TableRow>() + key.len() + value.len()).await
    }

    /// Each row must be added only once.
    pub async fn add_history(&mut self, row: HistoryRow) -> Result<(), Error> {
        if self.added_history == 0 {
            self.loader.script(&history::definition(&self.table)).await?;
        }
        let bytes = size_of::<HistoryRow>() + row.key.len() + row.value.len();
        self.unsent_history.push(row);
        self.added_history += 1;
        self.count_unsent(bytes).await
    }

    /// Stores all receipts of the queue.
    pub async fn store_receipts(&self, mut receipts: Vec<Receipt>) -> Result<(), Error> {
        const INSERT: &str = "INSERT INTO receipts VALUES ($1, $2, $3, $4, $5)";
        receipts.sort_unstable_by_key(|receipt| receipt.partition);
        let partitions = receipts.chunk_by(|a, b| a.partition == b.partition);
        for (index, batch) in partitions.flat_map(|all| all.chunks(STATEMENT_BYTES / Receipt::LEN)).enumerate() {
            let Some(latest) = batch.iter().max_by_key(|receipt| receipt.expires_ms) else { continue };
            let mut bytes = Vec::new();
            for receipt in batch {
                receipt.encode(&mut bytes);
            }
            // The revisions of owners start at 1.
            let revision = -signed(index);
            self.loader.query(INSERT, &[&self.table.key, &latest.partition, &latest.expires_ms, &revision, &bytes]).await?;
        }
        let sum = format!("sum(octet_length(receipts)) / {}", Receipt::LEN);
        self.loader.compare("receipts", receipts.len() as u64, &sum, "receipts WHERE queue = $1", &[&self.table.key]).await
    }

    /// Stores the rest, and checks that the database has every row and this many messages.
    pub async fn finish(mut self, messages: u64) -> Result<(), Error> {
        self.send().await?;
        self.store_owners().await?;
        let Self { loader, table, added_rows, added_history, .. } = self;
        if added_history > 0 {
            loader.compare("rows of history", added_history, "count(*)", &table.history, &[]).await?;
        }
        loader.compare("messages", messages, "sum(messages)", &table.name, &[]).await?;
        let keys: Parameters<'_> = &[&table.key, &table.waiting_key()];
        loader
            .compare("rows of delayed and waiting messages", added_rows, "count(*)", "delayed WHERE queue IN ($1, $2)", keys)
            .await
    }

    async fn store_owners(&self) -> Result<(), Error> {
        const INSERT: &str = "
            INSERT INTO owners (queue, partition, owner, token, floor, state)
            SELECT $1, n - 1, 0, 0, coalesce(floor, ''), state FROM unnest($2::bytea[], $3::bytea[]) WITH ORDINALITY AS w (floor, state, n)";
        let floors = column(&self.partitions, |summary| summary.gone.floor().map(Id));
        let states = column(&self.partitions, |summary| Saved { summary: summary.clone(), receipts_to: summary.last }.encode());
        self.loader.query(INSERT, &[&self.table.key, &floors, &states]).await.map(drop)
    }

    async fn count_unsent(&mut self, bytes: usize) -> Result<(), Error> {
        self.unsent_bytes += bytes;
        if self.unsent_bytes < STATEMENT_BYTES { Ok(()) } else { self.send().await }
    }

    async fn send(&mut self) -> Result<(), Error> {
        self.unsent_bytes = 0;
        self.send_blocks().await?;
        self.send_history().await?;
        self.send_rows().await
    }

    async fn send_blocks(&mut self) -> Result<(), Error> {
        let rows = std::mem::take(&mut self.unsent_blocks);
        if rows.is_empty() {
            return Ok(());
        }
        let sql = format!(
            "INSERT INTO {} (partition, number, byte_offset, arrival_ms, ordinal, messages, first_id, last_id, topics, body)
             SELECT unnest($1::int2[]), unnest($2::int8[]), unnest($3::int8[]), unnest($4::int8[]), unnest($5::int8[]),
                    unnest($6::int4[]), unnest($7::bytea[]), unnest($8::bytea[]), unnest($9::bytea[]), unnest($10::bytea[])",
            self.table.name
        );
        let parameters: Parameters<'_> = &[
            &column(&rows, |row| row.partition),
            &column(&rows, |row| signed(row.position.number)),
            &column(&rows, |row| signed(row.position.bytes)),
            &column(&rows, |row| row.arrival_ms),
            // Ordinals follow the clock in microseconds. Like ids, and unlike arrival times, they never fall within a partition.
            &column(&rows, |row| row.first.timestamp.saturating_mul(1000)),
            &column(&rows, |row| row.messages),
            &column(&rows, |row| Id(row.first)),
            &column(&rows, |row| Id(row.last)),
            &column(&rows, |row| encode_topics(&row.topics)),
            &column(&rows, |row| &row.body),
        ];
        self.loader.query(&sql, parameters).await.map(drop)
    }

    async fn send_history(&mut self) -> Result<(), Error> {
        if self.unsent_history.is_empty() {
            return Ok(());
        }
        let Columns { times, partitions, keys, values } = Columns::of(&std::mem::take(&mut self.unsent_history));
        self.loader.query(&history::insert_statement(&self.table), &[&times, &partitions, &keys, &values]).await.map(drop)
    }

    async fn send_rows(&mut self) -> Result<(), Error> {
        const INSERT: &str =
            "INSERT INTO delayed SELECT unnest($1::bytea[]), unnest($2::int2[]), unnest($3::bytea[]), unnest($4::bytea[])";
        let rows = std::mem::take(&mut self.unsent_rows);
        if rows.is_empty() {
            return Ok(());
        }
        let parameters: Parameters<'_> = &[
            &column(&rows, |row| &row.queue),
            &column(&rows, |row| row.partition),
            &column(&rows, |row| &row.key),
            &column(&rows, |row| &row.value),
        ];
        self.loader.query(INSERT, parameters).await.map(drop)
    }
}
