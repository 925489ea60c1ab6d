//! A `resume` reaches a broker twice, in either order: in the subscriber's record, and as a call. It must take effect once.

/// How a broker has learned of a `resume`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResumeVia {
    Record,
    /// The call may come without a change of the record.
    Call,
}

#[derive(Debug, Default)]
pub(super) struct Resumes {
    /// The time in the record, or 0.
    pub(super) last: i64,
    awaits_call: bool,
}

impl Resumes {
    /// Returns whether the running workers have to resume. `time` is what the record had.
    pub(super) fn learn(&mut self, via: ResumeVia, time: i64, has_workers: bool) -> bool {
        let is_new = time > self.last;
        self.last = self.last.max(time);
        match via {
            ResumeVia::Call => !std::mem::take(&mut self.awaits_call) || is_new,
            ResumeVia::Record => {
                // Without workers, this may be a time from long before the broker's start.
                self.awaits_call |= is_new && has_workers;
                is_new
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ResumeVia::{Call, Record};
    use super::*;

    #[test]
    fn each_resume_takes_effect_once() {
        let mut resumes = Resumes::default();
        let steps = [(Record, 1), (Call, 1), (Call, 2), (Record, 1), (Record, 2), (Call, 2), (Record, 3), (Call, 4)];
        let effects = steps.map(|(via, time)| resumes.learn(via, time, true));
        assert_eq!(effects, [true, false, true, false, false, true, true, true]);
    }
}
