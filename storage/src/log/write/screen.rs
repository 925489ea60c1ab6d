//! Removes repeated and out-of-order puts from a group before it is written.

use std::collections::VecDeque;

use super::intake::WaitingPart;
use super::receipts::Receipts;
use crate::dedup::{Receipt, ReceiptTable, Skipped};

/// The parts to write, and the others with their reasons.
pub(super) type Screened = (Vec<WaitingPart>, Vec<(WaitingPart, Skipped)>);

/// Takes the next group from `waiting` and adds its receipts to the table, to be confirmed or removed after the write. The group ends
/// before a repeat of one of its own puts, because the answer to that repeat depends on the write.
pub(super) fn next_group(waiting: &mut VecDeque<WaitingPart>, receipts: &mut Receipts) -> Screened {
    if waiting.iter().all(|part| part.tagged.is_none()) {
        return (std::mem::take(waiting).into(), Vec::new());
    }
    let now = receipts.sweep();
    let table = receipts.table();
    let (mut group, mut skipped) = (Vec::with_capacity(waiting.len()), Vec::new());
    while let Some(part) = waiting.pop_front() {
        let admitted = part.tagged.as_ref().map_or(Ok(()), |tagged| {
            table.admit_at(part.partition, &tagged.tag, part.slice.count, &now).map(|()| table.insert(tagged.receipt))
        });
        match admitted {
            Ok(()) => group.push(part),
            Err(Skipped::Duplicate(earlier) | Skipped::Conflict(earlier)) if earlier.epoch == 0 && !group.is_empty() => {
                waiting.push_front(part);
                break;
            }
            Err(why) => skipped.push((part, why)),
        }
    }
    (group, skipped)
}

/// Withdraws the receipts of `rejected` parts, and takes their producers' later batches out of `group`.
pub(super) fn withdraw(rejected: &[WaitingPart], group: Vec<WaitingPart>, table: &mut ReceiptTable) -> Screened {
    let failed = receipts_of(rejected);
    let is_orphan =
        |part: &WaitingPart| part.tagged.as_ref().is_some_and(|t| failed.iter().any(|failed| t.receipt.follows(failed)));
    let (orphans, group): (Vec<_>, Vec<_>) = group.into_iter().partition(is_orphan);
    failed.iter().chain(&receipts_of(&orphans)).for_each(|receipt| table.remove(receipt));
    (group, orphans.into_iter().map(|part| (part, Skipped::OutOfOrder)).collect())
}

pub(super) fn receipts_of(parts: &[WaitingPart]) -> Vec<Receipt> {
    parts.iter().filter_map(|part| Some(part.tagged.as_ref()?.receipt)).collect()
}
