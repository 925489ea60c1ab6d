//! One statement and one commit for the waiting appends of many partitions.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use hqueue_protocol::stored::TopicTable;
use hqueue_storage::engine::{Pending, Position};

use super::columns::{Id, Joined, column, encode_topics, signed};
use super::pool::{Answer, Client, Parameters, Role};
use super::tables::Table;
use crate::error::Error;

/// Appends of the same millisecond share a row up to this size.
pub(super) const ROW_BYTES: usize = 256 << 10;

/// The appends of one partition in one statement.
pub(super) struct Run<'a> {
    pub(super) owner: i64,
    pub(super) token: i64,
    pub(super) start: Position,
    pub(super) appends: Vec<&'a Pending>,
}

/// The statements of one queue. They lock the partitions' rows in `owners`, and insert only where the token matches.
#[derive(Debug)]
pub(super) struct Inserts {
    /// A lone put should not pay for arrays.
    one: String,
    /// The bodies are one parameter, because the server would copy an array twice more.
    many: String,
    /// The latest value of the column `ordinal`, which orders blocks across partitions for the size limit.
    ordinal: AtomicI64,
}

struct Block {
    partition: i16,
    position: Position,
    arrival_ms: i64,
    ordinal: i64,
    messages: i32,
    first: Id,
    last: Id,
    topics: TopicTable,
    receipts: Option<Vec<u8>>,
    /// Where its body is in the parameter, counted from 1.
    start: i32,
    length: i32,
}

impl Inserts {
    pub(super) fn new(Table { name: table, .. }: &Table) -> Self {
        let one = format!(
            "INSERT INTO {table} SELECT $4, $5, $6, $7, $8, partition, $9, $10, $11, $12, $13
             FROM owners WHERE queue = $1 AND partition = $2 AND token = $3 FOR SHARE RETURNING partition"
        );
        let many = format!(
            "WITH ours AS MATERIALIZED (
                 SELECT partition FROM owners WHERE queue = $1 AND partition = ANY($2) AND token = ANY($3) ORDER BY partition FOR SHARE
             ), stored AS (
                 INSERT INTO {table}
                 SELECT number, byte_offset, arrival_ms, ordinal, messages, partition, first_id, last_id, topics, receipts,
                        substring($16::bytea FROM start FOR length)
                 FROM (SELECT unnest($4::int2[]), unnest($5::int8[]), unnest($6::int8[]), unnest($7::int8[]), unnest($8::int8[]),
                              unnest($9::int4[]), unnest($10::bytea[]), unnest($11::bytea[]), unnest($12::bytea[]),
                              unnest($13::bytea[]), unnest($14::int4[]), unnest($15::int4[]))
                     AS w (partition, number, byte_offset, arrival_ms, ordinal, messages, first_id, last_id, topics, receipts, start, length)
                 WHERE partition = ANY(ARRAY(SELECT partition FROM ours)))
             SELECT partition FROM ours"
        );
        Self { one, many, ordinal: 0.into() }
    }

    pub(super) fn raise_ordinal(&self, stored: i64) {
        self.ordinal.fetch_max(stored, Relaxed);
    }

    /// Returns a row for each partition whose token matched, in ascending order.
    pub(super) async fn run(&self, client: Client<'_>, table: &Table, runs: &BTreeMap<i16, Run<'_>>) -> Result<Answer, Error> {
        let (blocks, tokens) = (self.blocks(runs), runs.values().map(|run| run.token).collect::<Vec<_>>());
        let bodies = Joined(runs.values().flat_map(|run| &run.appends).map(|append| append.slice.bytes.clone()).collect());
        let client = client.transferring(bodies.0.iter().map(|body| body.len()).sum());
        match (&*blocks, &*tokens) {
            ([block], [token]) => {
                let Block { partition, position, arrival_ms, ordinal, messages, first, last, topics, receipts, .. } = block;
                let (number, offset, topics) = (signed(position.number), signed(position.bytes), encode_topics(topics));
                let parameters: Parameters<'_> = &[
                    &table.key, partition, token, &number, &offset, arrival_ms, ordinal, messages, first, last, &topics,
                    receipts, &bodies,
                ];
                client.attempt(Role::Write, &self.one, parameters).await
            }
            _ => {
                let parameters: Parameters<'_> = &[
                    &table.key,
                    &runs.keys().copied().collect::<Vec<_>>(),
                    &tokens,
                    &column(&blocks, |block| block.partition),
                    &column(&blocks, |block| signed(block.position.number)),
                    &column(&blocks, |block| signed(block.position.bytes)),
                    &column(&blocks, |block| block.arrival_ms),
                    &column(&blocks, |block| block.ordinal),
                    &column(&blocks, |block| block.messages),
                    &column(&blocks, |block| block.first),
                    &column(&blocks, |block| block.last),
                    &column(&blocks, |block| encode_topics(&block.topics)),
                    &column(&blocks, |block| block.receipts.clone()),
                    &column(&blocks, |block| block.start),
                    &column(&blocks, |block| block.length),
                    &bodies,
                ];
                client.attempt(Role::Write, &self.many, parameters).await
            }
        }
    }

    /// The ids within a block follow each other without a gap.
    fn blocks(&self, runs: &BTreeMap<i16, Run<'_>>) -> Vec<Block> {
        let (mut blocks, mut start) = (Vec::<Block>::new(), 1);
        for (&partition, run) in runs {
            let mut position = run.start;
            for &&Pending { ref slice, ref topics, arrival_ms, tagged, .. } in &run.appends {
                let continues = |block: &Block| {
                    (block.partition, block.arrival_ms, block.last.0.successor()) == (partition, arrival_ms, slice.first)
                        && block.length.unsigned_abs() as usize + slice.bytes.len() <= ROW_BYTES
                };
                if !blocks.last().is_some_and(continues) {
                    // Following the clock keeps the ordinals of different brokers comparable.
                    self.raise_ordinal(arrival_ms.saturating_mul(1000));
                    let ordinal = self.ordinal.fetch_add(1, Relaxed).saturating_add(1);
                    let (first, topics) = (Id(slice.first), TopicTable::default());
                    let (messages, last, receipts, length) = (0, first, None, 0);
                    blocks.push(Block {
                        partition,
                        position,
                        arrival_ms,
                        ordinal,
                        messages,
                        first,
                        last,
                        topics,
                        receipts,
                        start,
                        length,
                    });
                }
                let length = i32::try_from(slice.bytes.len()).unwrap_or(i32::MAX);
                if let Some(block) = blocks.last_mut() {
                    block.last = Id(slice.last);
                    block.messages += slice.count.cast_signed();
                    block.length += length;
                    block.topics.merge(topics);
                    tagged.inspect(|(_, receipt)| receipt.encode(block.receipts.get_or_insert_default()));
                }
                start = start.saturating_add(length);
                position.number += u64::from(slice.count);
                position.bytes += slice.bytes.len() as u64;
            }
        }
        blocks
    }
}
