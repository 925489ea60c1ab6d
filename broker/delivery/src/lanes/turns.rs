//! Whose turn it is among the keys of one pool.
//!
//! A key without a call waits in one of four [`List`]s. As in fair queueing for networks (RFC 8290), a key that was idle goes first, and
//! joins the line if it has messages left after its turn. A list that has been passed over too often goes next, so none starves.
//!
//! The line is served in rounds, in which each key has one turn. Within a round the oldest message goes first, so a round sweeps through
//! the log once and neighbours share their reads. Only the current and the next round can have keys, so two classes are enough.

use super::class::{Class, Classes};

/// A list is passed over at most this often in a row. So backlogs keep an eighth of the turns, and quiet keys can have all the others.
pub const MAX_PASSES: u8 = 7;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Round {
    #[default]
    Even,
    Odd,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum List {
    /// Keys with a single message. They have their own list, because a flood on many keys begins with thousands of new ones.
    Single,
    New,
    Line,
    Retries,
}

/// How the leader of a call was chosen.
#[derive(Clone, Copy, Debug)]
pub struct LeaderChoice {
    pub list: List,
    /// The classes that were ready.
    pub ready: Classes,
    pub begins_round: bool,
    /// The oldest key of the line has gone out of turn, to save a read.
    pub is_shortcut: bool,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Turns {
    round: Round,
    /// How often each list has been passed over since its last turn.
    passes: [u8; 4],
    /// The retries have had a turn more recently than the line.
    has_retried: bool,
    /// The shortcuts since the last regular turn of the line.
    shortcuts: u8,
    /// Changes with each turn of a new key. See `latecomers.rs`.
    is_latecomer_due: bool,
}

impl Round {
    pub const fn next(self) -> Self {
        match self {
            Self::Even => Self::Odd,
            Self::Odd => Self::Even,
        }
    }

    pub const fn class(self) -> Class {
        match self {
            Self::Even => Class::EVEN,
            Self::Odd => Class::ODD,
        }
    }
}

impl List {
    const ALL: [Self; 4] = [Self::Single, Self::New, Self::Line, Self::Retries];

    pub const fn classes(self) -> Classes {
        match self {
            // A suspect has lost its turn through the failure of another message.
            Self::Single => Classes::of(Class::FIRST).with(Class::SUSPECT),
            Self::New => Classes::of(Class::NEW),
            Self::Line => Classes::LINE,
            Self::Retries => Classes::RETRIES,
        }
    }

    /// Single messages and new keys alternate, so that neither waits for a flood of the other.
    const fn max_passes(self) -> u8 {
        if matches!(self, Self::New) { 1 } else { MAX_PASSES }
    }

    const fn is_among(self, classes: Classes) -> bool {
        !self.classes().and(classes).is_empty()
    }
}

impl Turns {
    pub const fn round(self) -> Round {
        self.round
    }

    pub const fn has_retried(self) -> bool {
        self.has_retried
    }

    pub const fn is_latecomer_due(self) -> bool {
        self.is_latecomer_due
    }

    pub const fn allows_shortcut(self) -> bool {
        self.shortcuts < MAX_PASSES
    }

    /// The list that goes next, if these classes are ready. The line and the retries alternate.
    pub fn next_list(self, ready: Classes) -> Option<List> {
        let order = if self.has_retried { List::ALL } else { [List::Single, List::New, List::Retries, List::Line] };
        let mut waiting = order.into_iter().filter(|list| list.is_among(ready));
        let overdue = waiting.clone().rfind(|list| self.passes.get(*list as usize) >= Some(&list.max_passes()));
        overdue.or_else(|| waiting.next())
    }

    pub(super) fn take(&mut self, turn: LeaderChoice) {
        for (list, passes) in List::ALL.into_iter().zip(&mut self.passes) {
            if list == turn.list {
                *passes = 0;
            } else if list.is_among(turn.ready) && (list != List::New || turn.list == List::Single) {
                *passes = passes.saturating_add(1);
            }
        }
        if turn.begins_round {
            self.round = self.round.next();
        }
        match turn.list {
            List::Line => {
                self.has_retried = false;
                self.shortcuts = if turn.is_shortcut { self.shortcuts + 1 } else { 0 };
            }
            List::Retries => self.has_retried = true,
            List::New => self.is_latecomer_due = !self.is_latecomer_due,
            List::Single => {}
        }
    }
}
