//! Says why unfinished messages were not there when they were read again.

use crate::chunk::Missing;
use crate::ending::{How, Loss};
use crate::ids::{Run, ordinal};
use crate::lanes::Lanes;

/// Notes the end of a run that a chunk lacks. `otherwise` applies to the messages for which the log has no explanation.
pub fn discard(lanes: &mut Lanes, mut run: Run, missing: &mut Missing, otherwise: How) {
    while run.count > 0 {
        let mut holes = missing.holes.iter().map(|(from, to)| ordinal(*from)..ordinal(*to));
        let hole = holes.find(|hole| hole.end > run.first).unwrap_or(run.end()..run.end());
        let is_in_hole = hole.contains(&run.first);
        let mut part = run.below(if is_in_hole { hole.end } else { hole.start });
        let is_gone = is_in_hole || otherwise != How::Excluded;
        let how = if run.first < lanes.truncated_below() {
            part = run.below(lanes.truncated_below());
            How::Gone(Loss::Truncated)
        } else if is_gone && missing.damaged > 0 {
            part = part.below(part.first + missing.damaged);
            missing.damaged -= u64::from(part.count);
            How::Gone(Loss::Damaged)
        } else if is_gone && missing.expired > 0 {
            How::Gone(Loss::Expired)
        } else if is_gone && missing.truncated > 0 {
            How::Gone(Loss::Truncated)
        } else if missing.may_be_hidden {
            How::Gone(Loss::Hidden)
        } else {
            otherwise
        };
        lanes.note_discarded(how, part);
        run = run.from(part.end());
    }
}
