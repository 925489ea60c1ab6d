//! A table on the local disk: a small log-structured merge tree, created by its first write. A queue has one for its delayed messages,
//! and one under the name `waiting` for the messages that wait for its subscribers.
//!
//! ```text
//! <data>/queues/<name>/delayed/journal     the list of runs, then the changes that are in no run yet
//! <data>/queues/<name>/delayed/<id>.run    changes sorted by partition and key
//! <data>/queues/<name>/delayed/damage      where damage was skipped, if any was
//! <data>/manifest/<uid>.delayed            says that the journal should exist
//! ```
//!
//! Writes are grouped into one journal sync. A journal becomes a run when it is full or its memory is needed, and a background thread
//! merges runs when there are many or half of their bytes are deleted. sled holds the block index of each run, so that opening a
//! table reads only the journal.
//!
//! A damaged table of delayed messages is replaced by what is intact of it. A damaged table of waiting messages fails every call until it
//! is cleared, because a missing row would count as a finished message.

mod compaction;
mod damage_note;
mod inspect;
mod key_filter;
mod merge;
mod run;
mod salvage;
mod sort_key;
mod table;
mod tree;
mod view;

pub(super) use inspect::{pending_messages, verify};
pub(super) use merge::{Source, merge_with};
pub(super) use run::NO_LOG;
pub(super) use table::LocalTable;
pub(super) use view::{ALL_KEYS, key_in};

const JOURNAL: &str = "journal";
