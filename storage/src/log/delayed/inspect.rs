//! Reads a table that is not open, without writing to it.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use uuid::Uuid;

use super::run::{EXTENSION, Run};
use super::salvage::intact_rows;
use super::tree::to_io;
use super::view::{Replay, View, key_in};
use super::{JOURNAL, damage_note};
use crate::data_format::{invalid, unsupported};
use crate::delayed::{STATE_KEY, State};
use crate::disk::{Disk, list_if_exists};
use crate::journal::{self, Journal};
use crate::log::layout::table_kind::TableKind;

/// Checks every checksum. `is_expected` is what the manifest says.
pub(crate) fn verify(disk: &dyn Disk, queue_dir: &Path, uid: Uuid, kind: TableKind, is_expected: bool) -> io::Result<()> {
    read(disk, queue_dir, uid, kind, is_expected)?;
    match damage_note::describe(disk, &kind.dir(queue_dir)) {
        Some(place) => Err(invalid(format!("the queue was damaged {place}"))),
        None => Ok(()),
    }
}

/// The number of delayed messages in each partition that has any.
pub(crate) fn pending_messages(disk: &dyn Disk, queue_dir: &Path, uid: Uuid) -> io::Result<BTreeMap<i16, u64>> {
    let view = match read(disk, queue_dir, uid, TableKind::Delayed, false) {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => intact_rows(disk, &TableKind::Delayed.dir(queue_dir), uid)?,
        view => view?,
    };
    let mut pending = BTreeMap::new();
    for partition in view.partitions(disk)? {
        let messages = match view.get_many(disk, &[key_in(partition, STATE_KEY)])?.pop().flatten() {
            Some(state) => {
                State::decode(partition, &state).ok_or_else(|| unsupported("format of delayed messages"))?.totals.messages
            }
            // The count was damaged, and the other rows must not pass for nothing.
            None => 1,
        };
        pending.insert(partition, messages);
    }
    pending.retain(|_, messages| *messages > 0);
    Ok(pending)
}

fn read(disk: &dyn Disk, queue_dir: &Path, uid: Uuid, kind: TableKind, is_expected: bool) -> io::Result<View> {
    let dir = kind.dir(queue_dir);
    let mut replay = Replay::new(kind);
    let names = list_if_exists(disk, &dir)?;
    if names.iter().any(|name| name == JOURNAL) {
        journal::check_length(disk, &dir.join(JOURNAL))?;
        Journal::read(disk, &dir.join(JOURNAL), &mut |record| replay.push(uid, record)).map_err(to_io)?;
    }
    if replay.is_empty() && !is_expected && !names.iter().any(|name| name.ends_with(EXTENSION)) {
        return Ok(View::new(kind));
    }
    replay.finish(|info| Run::open(disk, &dir, info, None))
}
