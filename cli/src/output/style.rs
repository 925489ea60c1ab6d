//! How a command that lists messages identifies them.

use clap::Args;
use hqueue::MessageId;
use hqueue_protocol::JobId;
use hqueue_protocol::generated::TMessageID;

use crate::connection::Format;

#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct IdFlag {
    /// Print each job's id in place of its partition and message id.
    ///
    /// That is the id which `job`, `cancel`, `retry` and the SDKs take. In JSON, it is the additional field job_id.
    #[arg(long, hide_short_help = true)]
    pub(crate) job_ids: bool,
}

impl IdFlag {
    pub(crate) const fn style(self, format: Format) -> Style {
        Style { format, has_job_ids: self.job_ids }
    }

    /// The titles of the columns that identify a message in a table.
    pub(crate) const fn titles(self) -> &'static [&'static str] {
        if self.job_ids { &["JOB_ID"] } else { &[">PARTITION", "ID"] }
    }

    /// The cells under those titles. An older broker sends no `job_id`.
    pub(crate) fn cells(self, partition: Option<i16>, id: Option<TMessageID>, job_id: Option<String>) -> Vec<String> {
        let partition = partition.unwrap_or_default();
        let id = id.unwrap_or_default();
        let id = MessageId::new(id.timestamp.unwrap_or_default(), id.sequence_i_d.unwrap_or_default());
        if self.job_ids {
            vec![job_id.unwrap_or_else(|| JobId::Stored { partition, id }.to_string())]
        } else {
            vec![partition.to_string(), id.to_string()]
        }
    }
}

/// The form of a line about a message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Style {
    pub(crate) format: Format,
    pub(crate) has_job_ids: bool,
}
