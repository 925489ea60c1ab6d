//! How a command that lists messages identifies them.

use clap::Args;

use crate::connection::Format;

#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct IdFlag {
    /// Print each job's id in place of its partition and message id.
    ///
    /// That is the id which `job`, `cancel`, `retry` and the SDKs take. JSON always includes it.
    #[arg(long, hide_short_help = true)]
    pub(crate) job_ids: bool,
}

impl IdFlag {
    pub(crate) const fn style(self, format: Format) -> Style {
        Style { format, has_job_ids: self.job_ids }
    }
}

#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct ImpliedIdFlag {
    /// Has no effect, because this command always shows job ids.
    ///
    /// It is accepted so that every command that lists jobs takes it.
    #[arg(long = "job-ids", hide_short_help = true)]
    _job_ids: bool,
}

/// The form of a line about a message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Style {
    pub(crate) format: Format,
    pub(crate) has_job_ids: bool,
}
