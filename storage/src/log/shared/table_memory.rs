//! Bounds the memory that the tables of delayed messages, waiting messages and history of all queues use together.

use std::cmp::Reverse;
use std::sync::{Arc, Weak};

use hqueue_budget::Budget;
use parking_lot::Mutex;

/// An open table.
pub(crate) trait MemoryUser: Send + Sync {
    fn memory(&self) -> usize;

    /// Moves the changes in the journal to a run, if that is possible at the moment.
    fn free_memory(self: Arc<Self>);
}

#[derive(Debug, Default)]
pub(crate) struct TableMemory {
    trees: Mutex<Vec<Weak<dyn MemoryUser>>>,
    /// Held by a merge of runs with large rows, which keeps a row of each run in memory.
    pub(crate) large_merge: Mutex<()>,
}

impl TableMemory {
    pub(crate) fn register(&self, tree: &Arc<impl MemoryUser + 'static>) {
        let mut trees = self.trees.lock();
        trees.retain(|tree| tree.strong_count() > 0);
        trees.push(Arc::downgrade(tree) as _);
    }

    /// Turns the largest journals into runs until the rest fit `journals`. Blocks, and the caller must hold no lock of a tree.
    pub(crate) fn enforce(&self, journals: &Budget) {
        let is_exceeded = || journals.used() > journals.capacity();
        if is_exceeded() {
            let mut trees: Vec<_> = self.trees.lock().iter().filter_map(Weak::upgrade).collect();
            trees.sort_by_cached_key(|tree| Reverse(tree.memory()));
            trees.into_iter().take_while(|_| is_exceeded()).for_each(MemoryUser::free_memory);
        }
    }
}
