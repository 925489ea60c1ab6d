//! What the store keeps in memory for an owned partition.

use hqueue_protocol::id::MessageId;
use hqueue_storage::dedup::Receipt;
use hqueue_storage::engine::{Partition, PartitionState, Partitions, Pending, Position};

use super::fence::Fence;
use super::saved::Saved;
use super::state_row::StateRow;

pub(super) type Owned = Partitions<Owner>;

#[derive(Debug)]
pub(super) struct Owner {
    /// Random for each takeover. Every statement that changes the partition compares it with the row in `owners`.
    pub(super) id: i64,
    /// The id that it replaced. Finding that again means that a failover has lost the takeover.
    pub(super) replaced: i64,
    /// Raised to fence this owner's own earlier inserts.
    pub(super) token: i64,
    /// The same for the delay table.
    pub(super) delay_token: i64,
    pub(super) state_row: StateRow,
    /// The same for the table of waiting messages.
    pub(super) waiting_token: i64,
    /// Set once that table is acquired.
    pub(super) waiting: Option<Fence>,
    /// Orders this owner's saves.
    pub(super) revision: i64,
    /// An insert has an unknown outcome, so there may be rows after `written`.
    pub(super) is_uncertain: bool,
    /// The last id that is known to be committed. It is ahead of the summary until the engine publishes it.
    pub(super) written: Option<MessageId>,
    /// The position after `written`.
    pub(super) end: Position,
    pub(super) front: Front,
    /// The last id of the first block, if that was held. Nothing can expire while it still is.
    pub(super) held_front: Option<MessageId>,
    /// What `owners` is known to hold.
    pub(super) saved: Saved,
    /// The receipts after [`Saved::receipts_to`].
    pub(super) receipts: Vec<Receipt>,
    /// How many rows and receipts the next owner would have to read from the blocks.
    pub(super) to_replay: usize,
    /// Rows below the saved floor remain to be deleted.
    pub(super) has_garbage: bool,
    /// The blocks before this id are deleted. Deleted rows stay in the index until a vacuum, so the next deletion starts here.
    pub(super) garbage_from: MessageId,
    /// The same for the table `receipts`, by time of expiry.
    pub(super) receipts_from_ms: i64,
}

/// Where the messages start that count towards the size limit. It is ahead of the floor while expired ones may not be deleted.
#[derive(Clone, Copy, Debug)]
pub(super) struct Front {
    pub(super) from: MessageId,
    pub(super) position: Position,
    /// At most the arrival time of the first message.
    pub(super) arrival_ms: i64,
}

impl Owner {
    pub(super) const fn live_bytes(&self) -> u64 {
        self.end.bytes.saturating_sub(self.front.position.bytes)
    }

    /// Records a committed append.
    pub(super) fn stored(&mut self, append: &Pending) {
        if self.live_bytes() == 0 {
            self.front.arrival_ms = append.arrival_ms;
        }
        self.written = Some(append.slice.last);
        self.end.number += u64::from(append.slice.count);
        self.end.bytes += append.slice.bytes.len() as u64;
        self.receipts.extend(append.tagged.map(|(_, receipt)| receipt));
        self.to_replay += 1;
    }
}

impl PartitionState for Owner {
    fn truncated(&mut self) {
        self.front.position = self.end;
        self.front.from = self.written.map_or(self.front.from, MessageId::successor);
        self.receipts.clear();
    }
}

/// Runs `work` unless the partition was released or acquired again since `owner` was read.
pub(super) fn with_owner<R>(
    owned: &Owned,
    partition: i16,
    owner: i64,
    work: impl FnOnce(&mut Partition<Owner>) -> R,
) -> Option<R> {
    owned.with(partition, |held| (held.state.id == owner).then(|| work(held))).ok().flatten()
}

/// Collects what `select` returns for the owned partitions.
pub(super) fn each_owned<R>(owned: &Owned, mut select: impl FnMut(i16, &mut Partition<Owner>) -> Option<R>) -> Vec<R> {
    let visit = |partition| owned.with(partition, |held| select(partition, held)).ok().flatten();
    (0..owned.spec.partitions()).filter_map(visit).collect()
}
