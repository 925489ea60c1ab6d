//! A backend in memory that works like an SQL database: appends are atomic and fenced by a token.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use hqueue_protocol::id::MessageId;
use hqueue_storage::HistoryTable;
use hqueue_storage::dedup::Receipt;
use hqueue_storage::delayed::DelayTable;
use hqueue_storage::engine::{Acquired, Backend, Chunk, Claim, PartitionState, Partitions, Summary, View};
use hqueue_storage::memory::{HistoryRows, MemoryHistory, MemoryTable, TableRows};
use hqueue_storage::store::{Block, Count, Cursor, Missing, PartitionStatistics, ReadBatch, StoreError};
use parking_lot::Mutex;
use tokio::time::Instant;

/// The stored data of one queue.
#[derive(Debug, Default)]
pub(crate) struct Table {
    partitions: Mutex<HashMap<i16, Stored>>,
    pub(crate) waiting: Arc<TableRows>,
    delayed: Arc<TableRows>,
    history: Arc<HistoryRows>,
    /// The error of the next write.
    pub(crate) failure: Mutex<Option<StoreError>>,
    /// Writes wait for it.
    pub(crate) gate: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct Stored {
    token: u64,
    saved: Summary,
    blocks: Vec<(Arc<Block>, Option<Receipt>)>,
}

#[derive(Debug)]
pub(crate) struct Token(u64);

impl PartitionState for Token {}

#[derive(Debug)]
pub(crate) struct Fenced(pub(crate) Arc<Table>);

impl Fenced {
    /// The token of each partition, which changes with every takeover.
    #[allow(dead_code, reason = "only the broker's simulation delays takeovers")]
    pub(crate) fn tokens(&self, range: Range<i16>) -> Vec<u64> {
        let partitions = self.0.partitions.lock();
        range.map(|partition| partitions.get(&partition).map_or(0, |stored| stored.token)).collect()
    }

    fn fenced_rows(&self, rows: &Arc<TableRows>, owned: &Arc<Partitions<Token>>) -> Arc<dyn DelayTable> {
        let table = Arc::clone(&self.0);
        let owned = Arc::clone(owned);
        let check = move |partition: Option<i16>| {
            if owned.is_closed() {
                return Err(StoreError::Closed);
            }
            let Some(partition) = partition else { return Ok(()) };
            let token = owned.with(partition, |held| held.state.0)?;
            let is_ours = table.partitions.lock()[&partition].token == token;
            if is_ours { Ok(()) } else { Err(StoreError::NotHeld { partition, reason: "its token has changed" }) }
        };
        Arc::new(MemoryTable::new(Arc::clone(rows), check))
    }

    fn blocks(&self, view: &View, from: MessageId) -> Vec<Arc<Block>> {
        let partitions = self.0.partitions.lock();
        let blocks = partitions[&view.partition].blocks.iter().map(|(block, _)| block);
        blocks.filter(|block| block.last >= from && Some(block.last) <= view.summary.last).cloned().collect()
    }

    /// The id and size of each visible message.
    fn messages(&self, view: &View, from: MessageId, topics: &[Vec<u8>]) -> Vec<(MessageId, usize)> {
        let blocks = self.blocks(view, from);
        let visible = blocks.iter().filter(|block| view.hides(block.last, block.arrival_ms).is_none());
        let messages = visible.flat_map(|block| block.parts[0].messages()).map(Result::unwrap);
        let wanted = messages.filter(|m| m.id >= from && (topics.is_empty() || topics.iter().any(|topic| topic == m.topic)));
        wanted.map(|message| (message.id, message.raw.len())).collect()
    }
}

impl Backend for Fenced {
    type State = Token;

    async fn acquire(&self, _: &Partitions<Token>, range: Range<i16>, _: Claim) -> Result<Vec<Acquired<Token>>, StoreError> {
        let mut partitions = self.0.partitions.lock();
        let acquire = |partition| {
            let stored = partitions.entry(partition).or_default();
            stored.token += 1;
            let mut summary = stored.saved.clone();
            if let Some((block, _)) = stored.blocks.last().filter(|(block, _)| Some(block.last) > summary.last) {
                (summary.last, summary.next_number) = (Some(block.last), block.number + u64::from(block.count));
                summary.latest_arrival_ms = block.arrival_ms;
            }
            let start = summary.gone.begin(MessageId::MIN);
            let receipts = stored.blocks.iter().filter_map(|(_, receipt)| *receipt).filter(|r| r.first >= start).collect();
            Acquired { summary, receipts, floor: None, read_only: None, state: Token(stored.token) }
        };
        Ok(range.map(acquire).collect())
    }

    async fn write(&self, owned: &Partitions<Token>, chunks: &[Chunk], _: Instant) -> Result<(), StoreError> {
        drop(self.0.gate.lock().await);
        self.0.failure.lock().take().map_or(Ok(()), Err)?;
        let mut partitions = self.0.partitions.lock();
        for chunk in chunks.iter().filter(|chunk| !chunk.of.has_failed()) {
            let (append, slice, partition) = (&chunk.of, &chunk.slice, chunk.of.partition);
            let stored = partitions.get_mut(&partition).unwrap();
            let Ok(Some(position)) = owned.with(partition, |held| (held.state.0 == stored.token).then(|| held.position(chunk)))
            else {
                append.fail(StoreError::NotHeld { partition, reason: "its token has changed" });
                continue;
            };
            let block = Block {
                partition,
                number: position.number,
                arrival_ms: append.arrival_ms,
                first: slice.first,
                last: slice.last,
                count: slice.count,
                topics: append.topics.clone(),
                parts: vec![slice.clone()],
            };
            stored.blocks.push((Arc::new(block), append.tagged.map(|(_, receipt)| receipt)));
        }
        Ok(())
    }

    async fn save(&self, owned: &Partitions<Token>, which: &[i16], _: bool) -> Result<(), StoreError> {
        let mut partitions = self.0.partitions.lock();
        for partition in which {
            let (token, summary) = owned.with(*partition, |held| (held.state.0, held.summary().clone()))?;
            if let Some(stored) = partitions.get_mut(partition).filter(|stored| stored.token == token) {
                stored.saved = summary;
            }
        }
        Ok(())
    }

    /// Truncated blocks stay, to show that the engine hides them.
    async fn purge(&self, _: &(dyn Fn() -> bool + Send + Sync)) -> Result<(), StoreError> {
        Ok(())
    }

    async fn read(&self, view: &View, from: MessageId, max_bytes: usize) -> Result<ReadBatch, StoreError> {
        let (mut read, mut bytes) =
            (ReadBatch { blocks: Vec::new(), next: Cursor::at(from), at_end: true, missing: Vec::new() }, 0);
        for block in self.blocks(view, from) {
            if let Some(why) = view.hides(block.last, block.arrival_ms) {
                read.missing.push(Missing { why, messages: block.count.into() });
            } else if read.blocks.is_empty() || bytes + block.byte_len() <= max_bytes {
                bytes += block.byte_len();
                read.blocks.push(Arc::clone(&block));
            } else {
                return Ok(ReadBatch { at_end: false, ..read });
            }
            read.next = Cursor::at(block.last.successor());
        }
        Ok(read)
    }

    async fn count(&self, view: &View, from: MessageId, topics: &[Vec<u8>], _: u64) -> Result<Count, StoreError> {
        Ok(Count { messages: self.messages(view, from, topics).len() as u64, exact: true })
    }

    async fn first(&self, view: &View, from: MessageId, topics: &[Vec<u8>]) -> Result<Option<MessageId>, StoreError> {
        Ok(self.messages(view, from, topics).first().map(|(id, _)| *id))
    }

    async fn statistics(&self, view: &View) -> Result<PartitionStatistics, StoreError> {
        let messages = self.messages(view, MessageId::MIN, &[]);
        let (first, last) = (messages.first().map(|(id, _)| *id), messages.last().map(|(id, _)| *id));
        let bytes = messages.iter().map(|(_, bytes)| *bytes as u64).sum();
        Ok(PartitionStatistics { first, last, messages: messages.len() as u64, bytes })
    }

    fn delay_table(&self, owned: &Arc<Partitions<Token>>) -> Option<Arc<dyn DelayTable>> {
        Some(self.fenced_rows(&self.0.delayed, owned))
    }

    fn history_table(&self, owned: &Arc<Partitions<Token>>) -> Option<Arc<dyn HistoryTable>> {
        let table = Arc::clone(&self.0);
        let owned = Arc::clone(owned);
        let cutoff = move |partition| {
            if owned.is_closed() {
                return Err(StoreError::Closed);
            }
            let expired_ms = if owned.spec.may_delete(owned.now()) { owned.cut_ms() } else { i64::MIN };
            let floor = table.partitions.lock().get(&partition).and_then(|stored| stored.saved.gone.floor());
            Ok(floor.map_or(expired_ms, |floor| floor.timestamp.max(expired_ms)))
        };
        Some(Arc::new(MemoryHistory::new(Arc::clone(&self.0.history), cutoff)))
    }

    fn waiting_table(&self, owned: &Arc<Partitions<Token>>) -> Option<Arc<dyn DelayTable>> {
        Some(self.fenced_rows(&self.0.waiting, owned))
    }
}
