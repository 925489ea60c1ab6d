//! Tells the caller of an append how it ended.

use hqueue_protocol::stored::PutReservation;
use tokio::sync::oneshot;

use crate::dedup::Skipped;
use crate::round::Slot;
use crate::store::{IdRuns, StoreError};

/// It keeps the batch's reservation until then.
#[derive(Debug)]
pub(crate) enum Answer {
    /// The caller has the ids already. The batch has no tag.
    Alone(oneshot::Sender<Result<(), StoreError>>, Option<PutReservation>),
    InRound(Slot, IdRuns, Option<PutReservation>),
}

impl Answer {
    pub(super) fn send(self, outcome: Result<(), StoreError>) {
        match self {
            Self::Alone(sender, _reservation) => drop(sender.send(outcome)),
            Self::InRound(slot, ids, _reservation) => slot.fill(outcome.map(|()| Ok(ids))),
        }
    }

    /// Reports that a tagged batch was not stored.
    pub(super) fn skip(self, why: Skipped) {
        if let Self::InRound(slot, ..) = self {
            slot.fill(Ok(Err(why)));
        }
    }
}
