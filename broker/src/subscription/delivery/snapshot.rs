//! Stores every unfinished key as a tail, so that the next owner continues at the end of what was read.
//!
//! Otherwise it would have to read from the checkpoint, through all backlogs, before it reached the new messages of quiet keys.

use std::collections::BTreeMap;

use hqueue_metadata::{KeyBacklog, Progress};

use super::event::Position;
use super::parked::Tail;
use super::pending::Pending;

/// A shorter span is read again quickly.
const MIN_SPAN: u64 = 5000;
/// More would not fit in the checkpoint node.
const MAX_KEYS: usize = 850;

/// Returns `None` if ranges describe the progress better.
pub fn save(pending: &Pending) -> Option<Progress> {
    if pending.span() < MIN_SPAN || !pending.aside().is_empty() {
        return None;
    }
    let mut tails: BTreeMap<u64, Tail> =
        pending.parked().keys().iter().filter_map(|(hash, key)| Some((*hash, key.tail?))).collect();
    for run in pending.runs() {
        if run.key == 0 || tails.len() > MAX_KEYS {
            return None;
        }
        tails.insert(run.key, Tail::with(tails.get(&run.key).copied(), run));
    }
    let base = tails.values().min_by_key(|tail| tail.start.id)?.offset;
    let mut progress = Progress::default();
    (progress.finished, progress.count) = (vec![pending.checkpoint().id.successor()..=pending.end().id], pending.finished());
    for (key, tail) in tails {
        progress.unfinished_keys.insert(key, tail.start.id);
        progress.backlogs.push(KeyBacklog::new(tail.count, tail.offset.saturating_sub(base), tail.last));
    }
    Some(progress)
}

/// Returns `None` unless `progress` came from [`save`].
pub fn restore(progress: &Progress) -> Option<Pending> {
    let ([range], false) = (progress.finished.as_slice(), progress.backlogs.is_empty()) else { return None };
    let position = |id| Position { id, number: None };
    let backlogs = progress.unfinished_keys.iter().zip(&progress.backlogs);
    let tails = backlogs.map(|((key, after), own)| (*key, Tail::new(position(*after), own.offset, own.last, own.messages)));
    let span = progress.backlogs.iter().try_fold(progress.count, |sum, backlog| sum.checked_add(backlog.messages))?;
    Some(Pending::with_tails(tails.collect(), position(*range.end()), span))
}
