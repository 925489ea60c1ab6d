//! Delivers everything after a position again, and leaves the unfinished messages before it as they are.
//!
//! The lanes are regrouped, which keeps only the messages before the position. The cursor and the record's end then move back to it. In
//! between, the record lacks messages that are not finished, so its head names the replay and a restart goes on with it.

use hqueue_metadata::Checkpoint;

use super::cursor::Cursor;
use crate::ids::{Mark, id_of, ordinal};
use crate::lanes::Lanes;
use crate::record::{self, Record, Replay};

/// Returns whether the lanes have to be regrouped. The position must be after the checkpoint.
pub fn begin(to: Checkpoint, lanes: &mut Lanes, record: Option<&mut Record>, cursor: &mut Cursor) -> bool {
    let after = ordinal(to.id);
    lanes.give_up(lanes.rules().given_up_below.min(after));
    cursor.forget_restored_after(to.id);
    let passed = cursor.replay().map_or_else(|| record::passed(lanes, record.as_deref()).after, |earlier| earlier.after);
    if after >= passed {
        return false;
    }
    cursor.begin_replay(Replay { after, number: to.number, offset: 0 });
    if let Some(record) = record {
        record.note_replay();
    }
    true
}

/// Moves back to the position, once the lanes are regrouped.
pub fn finish(replay: Replay, lanes: &mut Lanes, record: Option<&mut Record>, cursor: &mut Cursor) {
    let recorded = record.as_deref().map(Record::end).filter(|end| end.after < replay.after).unwrap_or_default();
    // It is unknown how many finished messages lie just before the position, so they count as one.
    let mark = Mark { after: replay.after, offset: replay.offset.max(recorded.offset) + 1 };
    lanes.replay_from(mark);
    cursor.replay_from(mark, replay.number);
    if let Some(record) = record {
        record.end_at(mark);
    }
}

pub fn position(replay: Replay) -> Checkpoint {
    Checkpoint { number: replay.number, ..Checkpoint::at(id_of(replay.after)) }
}
