//! Decides which writes may use the space that is set aside for a full disk.

use std::sync::Arc;

use hqueue_storage::disk::Reserve;

use super::stage::Write;

pub(super) const RESERVE_BYTES: u64 = 1 << 20;

/// How much a write matters when the disk is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    /// It fails.
    None,
    /// It lets work finish, as a checkpoint does. There is no end to such writes, so they get only half of the reserve.
    Progress,
    /// It frees space at an operator's request.
    Remedy,
}

/// The urgency of creating, and of updating, the node with a given path. A deletion is always a remedy.
#[derive(Clone, Copy, Debug)]
pub struct Urgencies {
    pub create: fn(&str) -> Urgency,
    pub set: fn(&str) -> Urgency,
}

#[derive(Clone, Debug)]
pub(super) struct Emergency {
    pub(super) reserve: Arc<Reserve>,
    pub(super) urgencies: Urgencies,
}

impl Emergency {
    pub(super) fn urgency(&self, write: &Write) -> Urgency {
        match write {
            Write::Create { path, .. } => (self.urgencies.create)(path),
            Write::Set { path, .. } => (self.urgencies.set)(path),
            Write::Delete { .. } => Urgency::Remedy,
        }
    }

    pub(super) fn is_replenished(&self) -> bool {
        self.reserve.available() >= RESERVE_BYTES
    }

    pub(super) fn has_room_for_progress(&self) -> bool {
        self.reserve.available() > RESERVE_BYTES / 2
    }
}
