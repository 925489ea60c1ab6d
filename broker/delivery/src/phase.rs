//! The phases of the state machine. The crate's header draws them.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Nothing is read or sent until the head of the record with this token has been read. A change that arrives meanwhile is kept.
    Opening { token: u64, change: Option<Change> },
    /// Messages are read and sent.
    Running,
    /// Nothing is read or sent. The change is applied once the calls in flight have ended.
    Draining(Change),
    /// The messages of former lanes are being moved into new ones, from which they are sent. No new messages are read.
    Regrouping,
    /// The record was deleted or replaced. Once the calls in flight have ended, delivery starts again at the checkpoint.
    Abandoning,
    /// The record with this token is damaged, so it is unknown what is finished. Nothing is read or sent until a seek.
    Stopped { token: u64 },
}

/// What a new filter, a new ordering or a replay requires. The second includes the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Change {
    /// Read again what nothing has happened to yet.
    Rewind,
    /// Sort the unfinished messages into new lanes.
    Regroup,
}

impl Phase {
    pub const fn reads(self) -> bool {
        matches!(self, Self::Running)
    }

    pub(crate) const fn sends(self) -> bool {
        matches!(self, Self::Running | Self::Regrouping)
    }

    /// Whether lanes are loaded and stored, and the checkpoint follows them.
    pub const fn uses_record(self) -> bool {
        !matches!(self, Self::Opening { .. } | Self::Abandoning | Self::Stopped { .. })
    }

    /// The phase after a change was asked for.
    pub(crate) fn with(self, next: Change) -> Self {
        match self {
            Self::Opening { token, change } => Self::Opening { token, change: change.max(Some(next)) },
            Self::Running | Self::Regrouping => Self::Draining(next),
            Self::Draining(change) => Self::Draining(change.max(next)),
            // Starting again applies every change.
            Self::Abandoning | Self::Stopped { .. } => self,
        }
    }

    /// The phase after the record's head was read, or found missing.
    pub(crate) fn opened(self) -> Self {
        match self {
            Self::Opening { change, .. } => change.map_or(Self::Running, Self::Draining),
            _ => self,
        }
    }
}
