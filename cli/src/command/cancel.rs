//! `hqueue cancel`

use clap::Args;

use super::job_change::{JobChange, Verb};
use crate::failure::Failure;

/// Cancel a job, or the unfinished jobs of a task or key.
///
/// A cancelled job is skipped with the reason `cancelled`, and does not become a dead letter.
///
/// With job ids, it cancels each scheduled, queued, running or retrying job, and prints its status. A running job is interrupted. The
/// command is safe to repeat, and the exit code is 1 if a job cannot be cancelled, for example because it has succeeded. The operate
/// grant allows every cancel. For a scheduled job, produce is enough, and for a due one, consume.
///
/// With --task, --key or --all, it counts the matching jobs, asks for confirmation, and needs operate. Running jobs may finish, but are
/// not retried. Schedules, and jobs that are enqueued later, are not affected.
#[derive(Args, Debug)]
pub(crate) struct Cancel {
    #[command(flatten)]
    change: JobChange,
}

impl Cancel {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        self.change.run(Verb::Cancel).await
    }
}
