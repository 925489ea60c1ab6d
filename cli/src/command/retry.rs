//! `hqueue retry`

use clap::Args;

use super::job_change::{JobChange, Verb};
use crate::failure::Failure;

/// Retry a job now, or the dead and retrying jobs of a task or key.
///
/// The broker stores the request, so no worker has to be running. A job keeps its id, and a dead one gets new attempts. It needs the operate
/// grant.
///
/// With job ids, it retries each dead, retrying or scheduled job, and prints its status. A queued or running job is left as it is. The exit
/// code is 1 if a job cannot be retried, for example because it has succeeded.
///
/// With --task, --key or --all, it counts the matching jobs and asks for confirmation. Scheduled jobs keep their times.
#[derive(Args, Debug)]
pub(crate) struct Retry {
    #[command(flatten)]
    change: JobChange,
}

impl Retry {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        self.change.run(Verb::Retry).await
    }
}
