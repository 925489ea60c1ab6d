//! The cached blocks at the end of a partition.

use std::collections::VecDeque;
use std::sync::Arc;

use hqueue_protocol::id::MessageId;

use super::Summary;
use crate::holds::Cutoff;
use crate::store::{Block, TailRead};
use crate::tails::shrink_list;

#[derive(Debug)]
pub(super) struct TailCache {
    blocks: VecDeque<Arc<Block>>,
    /// Every message from here on is cached.
    from: MessageId,
}

impl TailCache {
    /// An empty cache that starts after `last`.
    pub(super) fn after(last: Option<MessageId>) -> Self {
        Self { blocks: VecDeque::new(), from: last.map_or(MessageId::MIN, MessageId::successor) }
    }

    pub(super) fn push(&mut self, block: Arc<Block>) {
        self.blocks.push_back(block);
    }

    /// Drops the block with this running number, and those before it.
    pub(super) fn evict(&mut self, number: u64) {
        while self.blocks.front().is_some_and(|block| block.number <= number)
            && let Some(block) = self.blocks.pop_front()
        {
            self.from = block.last.successor();
        }
        shrink_list(&mut self.blocks);
    }

    pub(super) fn read(&self, summary: &Summary, from: MessageId, max_bytes: usize, cutoff: Cutoff) -> TailRead {
        if summary.last.is_none_or(|last| last < from) {
            return TailRead::End;
        }
        if from < self.from {
            return TailRead::Cold;
        }
        let (mut blocks, mut bytes) = (Vec::new(), 0usize);
        for block in self.starting_at(from) {
            bytes = bytes.saturating_add(block.byte_len());
            let is_gone = summary.gone.why(block.last, block.arrival_ms, cutoff).is_some();
            if is_gone || (!blocks.is_empty() && bytes > max_bytes) {
                break;
            }
            blocks.push(Arc::clone(block));
        }
        // Only a cold read can report what is gone.
        if blocks.is_empty() { TailRead::Cold } else { TailRead::Blocks(blocks) }
    }

    /// The visible blocks from `from` on, if all of them are cached.
    pub(super) fn all_from(&self, summary: &Summary, from: MessageId, cutoff: Cutoff) -> Option<Vec<Arc<Block>>> {
        let from = summary.gone.begin(from);
        if summary.last.is_none_or(|last| last < from) {
            return Some(Vec::new());
        }
        let is_gone = |block: &Block| summary.gone.why(block.last, block.arrival_ms, cutoff).is_some();
        // If the first cached block is gone, so is everything before it.
        let is_whole = from >= self.from || (summary.disordered_to.is_none() && self.blocks.front().is_some_and(|b| is_gone(b)));
        is_whole.then(|| self.starting_at(from).filter(|block| !is_gone(block)).cloned().collect())
    }

    fn starting_at(&self, from: MessageId) -> impl Iterator<Item = &Arc<Block>> {
        self.blocks.range(self.blocks.partition_point(|block| block.last < from)..)
    }
}
