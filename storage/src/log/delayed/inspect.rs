//! Reads a table that is not open, without writing to it.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use uuid::Uuid;

use super::JOURNAL;
use super::run::{EXTENSION, Run};
use super::tree::to_io;
use super::view::{ALL_KEYS, Replay, View, key_in};
use crate::data_format::unsupported;
use crate::delayed::{STATE_KEY, State};
use crate::disk::{Disk, list_if_exists};
use crate::journal::Journal;
use crate::log::layout::table_kind::TableKind;

/// Checks every checksum. `is_expected` is what the manifest says.
pub(crate) fn verify(disk: &dyn Disk, queue_dir: &Path, uid: Uuid, kind: TableKind, is_expected: bool) -> io::Result<()> {
    read(disk, queue_dir, uid, kind, is_expected).map(drop)
}

/// The number of delayed messages in each partition that has any.
pub(crate) fn pending_messages(disk: &dyn Disk, queue_dir: &Path, uid: Uuid) -> io::Result<BTreeMap<i16, u64>> {
    let view = read(disk, queue_dir, uid, TableKind::Delayed, false)?;
    let mut pending = BTreeMap::new();
    for partition in view.partitions(disk)? {
        let row = view.scan(disk, None, &(key_in(partition, STATE_KEY)..ALL_KEYS.end.clone()), 1)?.pop();
        let state = row.and_then(|(_, value)| State::decode(partition, &value));
        pending.insert(partition, state.ok_or_else(|| unsupported("format of delayed messages"))?.totals.messages);
    }
    pending.retain(|_, messages| *messages > 0);
    Ok(pending)
}

fn read(disk: &dyn Disk, queue_dir: &Path, uid: Uuid, kind: TableKind, is_expected: bool) -> io::Result<View> {
    let dir = kind.dir(queue_dir);
    let mut replay = Replay::new(kind);
    let names = list_if_exists(disk, &dir)?;
    if names.iter().any(|name| name == JOURNAL) {
        Journal::read(disk, &dir.join(JOURNAL), &mut |record| replay.push(uid, record)).map_err(to_io)?;
    }
    if replay.is_empty() && !is_expected && !names.iter().any(|name| name.ends_with(EXTENSION)) {
        return Ok(View::new(kind));
    }
    replay.finish(|info| Run::open(disk, &dir, info, None))
}
