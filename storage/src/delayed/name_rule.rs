//! Decides what becomes of a pending put when a new one has its name.
//!
//! A plain put replaces whatever has its name. A job's name belongs to its task, which is its topic, and single jobs and schedules do
//! not stand in for each other.

use super::name::PutName;

/// What a name is used for.
#[derive(Clone, Copy, Debug)]
pub struct NameUse<'a> {
    pub topic: &'a [u8],
    pub is_schedule: bool,
}

/// A new put whose name is pending.
#[derive(Clone, Copy, Debug)]
pub struct NameRequest<'a> {
    pub name: &'a PutName,
    pub usage: NameUse<'a>,
    pub keeps_pending: bool,
    pub is_in_job_queue: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameOutcome {
    /// The pending put is never released.
    Replace,
    /// The new put is a duplicate.
    Keep,
    /// Both are stored, and the pending put loses its name.
    Unname,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameConflict {
    #[error("a pending job or schedule of another task has this key and name; give each task its own names, or cancel that one")]
    OtherTask,
    #[error("a schedule has this key and name, so a single job cannot; use another name, or cancel the schedule")]
    Schedule,
    #[error("a pending job has this key and name, and cannot be kept in place of a schedule; replace it, or use another name")]
    SingleJob,
}

impl NameRequest<'_> {
    pub fn against(self, pending: NameUse<'_>) -> Result<NameOutcome, NameConflict> {
        let plain = if self.keeps_pending { NameOutcome::Keep } else { NameOutcome::Replace };
        // The SDKs give a job without a key its name as the key. That identifies jobs in a queue that no worker has used yet.
        let is_own_key = self.name.key() == self.name.name().as_bytes();
        if !self.is_in_job_queue && !is_own_key {
            return Ok(plain);
        }
        // Workers declare a schedule under the name of its task, and could not start if that were refused.
        let is_declaration = self.usage.is_schedule && is_own_key && self.name.key() == self.usage.topic;
        match (pending.is_schedule, self.usage.is_schedule) {
            (false, true) if is_declaration => Ok(NameOutcome::Unname),
            _ if pending.topic != self.usage.topic => Err(NameConflict::OtherTask),
            (true, false) => Err(NameConflict::Schedule),
            (false, true) if self.keeps_pending => Err(NameConflict::SingleJob),
            _ => Ok(plain),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JOB: NameUse<'_> = NameUse { topic: b"a", is_schedule: false };
    const SCHEDULE: NameUse<'_> = NameUse { topic: b"a", is_schedule: true };
    const OTHER_JOB: NameUse<'_> = NameUse { topic: b"b", is_schedule: false };
    const OTHER_SCHEDULE: NameUse<'_> = NameUse { topic: b"b", is_schedule: true };
    const PLAIN: [Result<NameOutcome, NameConflict>; 2] = [Ok(NameOutcome::Replace), Ok(NameOutcome::Keep)];

    /// The outcomes without and with `keeps_pending`.
    fn outcomes(
        [name, key]: [&str; 2],
        is_in_job_queue: bool,
        pending: NameUse<'_>,
        usage: NameUse<'_>,
    ) -> [Result<NameOutcome, NameConflict>; 2] {
        let name = &PutName::new(name.to_owned(), key.into()).unwrap();
        [false, true].map(|keeps_pending| NameRequest { name, usage, keeps_pending, is_in_job_queue }.against(pending))
    }

    #[test]
    fn only_a_job_is_refused() {
        for (pending, new, expected) in [
            (JOB, JOB, PLAIN),
            (SCHEDULE, SCHEDULE, PLAIN),
            (JOB, SCHEDULE, [Ok(NameOutcome::Replace), Err(NameConflict::SingleJob)]),
            (SCHEDULE, JOB, [Err(NameConflict::Schedule); 2]),
            (OTHER_JOB, JOB, [Err(NameConflict::OtherTask); 2]),
            (OTHER_JOB, SCHEDULE, [Err(NameConflict::OtherTask); 2]),
            (OTHER_SCHEDULE, SCHEDULE, [Err(NameConflict::OtherTask); 2]),
        ] {
            assert_eq!(outcomes(["n", "k"], true, pending, new), expected, "{pending:?} {new:?}");
            assert_eq!(outcomes(["n", "n"], false, pending, new), expected, "{pending:?} {new:?}");
            assert_eq!(outcomes(["n", "k"], false, pending, new), PLAIN, "{pending:?} {new:?}");
        }
    }

    #[test]
    fn a_declaration_takes_only_the_name_of_a_job() {
        for pending in [JOB, OTHER_JOB] {
            assert_eq!(outcomes(["a", "a"], false, pending, SCHEDULE), [Ok(NameOutcome::Unname); 2]);
        }
        assert_eq!(outcomes(["a", "a"], false, SCHEDULE, SCHEDULE), PLAIN);
        assert_eq!(outcomes(["a", "a"], false, OTHER_SCHEDULE, SCHEDULE), [Err(NameConflict::OtherTask); 2]);
    }
}
