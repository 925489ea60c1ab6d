//! What `cancel` and `retry` share: they change one job by its id, or the jobs of a task or key.

use std::io::Write;

use clap::Args;
use hqueue::{Admin, JobState, JobStatus};
use hqueue_json::{ChangedJobs, JobSelector};
use hqueue_protocol::JobId;
use hqueue_protocol::generated::TChangedJobs;
use hqueue_protocol::rpc::{
    CancelJob, CancelJobArgs, CancelJobs, CancelJobsArgs, RetryJob, RetryJobArgs, RetryJobs, RetryJobsArgs,
};

use super::job::write_status;
use super::selector::{SelectorFlags, counted, including_set_aside};
use crate::confirm::Confirm;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::print_json;
use crate::stderr::{say, warn};
use crate::stdout::stdout;
use crate::{progress, values};

#[derive(Clone, Copy, Debug)]
pub(super) enum Verb {
    Cancel,
    Retry,
}

impl Verb {
    const fn infinitive(self) -> &'static str {
        match self {
            Self::Cancel => "cancel",
            Self::Retry => "retry",
        }
    }

    const fn present(self) -> &'static str {
        match self {
            Self::Cancel => "cancels",
            Self::Retry => "retries",
        }
    }

    const fn past(self) -> &'static str {
        match self {
            Self::Cancel => "cancelled",
            Self::Retry => "retried",
        }
    }

    /// Why the broker has left a job in this state unchanged.
    fn obstacle(self, state: JobState) -> String {
        let text = match (self, state) {
            (Self::Cancel, JobState::Succeeded) => "it has already succeeded",
            (Self::Retry, JobState::Succeeded) => "it has succeeded; to run it again, use `resend`",
            (Self::Cancel, JobState::Dead) => "it is dead, and runs again only if it is retried",
            (Self::Retry, JobState::Dead) => "it has no dead letter",
            (Self::Cancel, JobState::Skipped) => "it was already skipped for another reason",
            (Self::Retry, JobState::Skipped) => "it was skipped",
            (_, JobState::Unknown) => "its state is unknown",
            (_, state) => return format!("it is {state}"),
        };
        text.to_owned()
    }
}

#[derive(Args, Debug)]
pub(super) struct JobChange {
    #[arg(value_parser = values::queue)]
    queue: String,
    /// The id that an SDK or the HTTP API returned, or that `jobs --state` lists.
    #[arg(value_name = "JOB_ID", required_unless_present_any = ["topic", "key"], conflicts_with_all = ["topic", "key"])]
    job: Option<JobId>,
    #[command(flatten)]
    selector: SelectorFlags,
    /// The subscriber whose jobs are changed, such as a webhook.
    #[arg(long, value_name = "NAME", default_value = "tasks", value_parser = values::subscriber)]
    subscriber: String,
    /// Count the jobs that --task and --key select, and change nothing.
    #[arg(long, conflicts_with = "job")]
    dry_run: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
}

impl JobChange {
    pub(super) async fn run(self, verb: Verb) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        match &self.job {
            Some(job) => self.change_one(&admin, verb, job).await,
            None => self.change_selected(&admin, verb).await,
        }
    }

    async fn change_one(&self, admin: &Admin, verb: Verb, job: &JobId) -> Result<(), Failure> {
        let queue_name = self.queue.clone().into();
        let subscriber = self.subscriber.clone().into();
        let job_id = job.to_string();
        let change = match verb {
            Verb::Cancel => admin.call::<CancelJob>(&CancelJobArgs { queue_name, job_id, subscriber }).await?,
            Verb::Retry => admin.call::<RetryJob>(&RetryJobArgs { queue_name, job_id, subscriber }).await?,
        };
        let is_applied = change.applied == Some(true);
        let status = change.status.clone().map(JobStatus::from).unwrap_or_default();
        let state = status.state;
        let printed = if self.connection.is_json() {
            print_json(&hqueue_json::JobChange::from(change))
        } else {
            write_status(&mut stdout(), status).map_err(Failure::from)
        };
        // A closed output counts as success, so it must not hide that the job is unchanged.
        if is_applied {
            printed
        } else {
            Err(Failure::failed(format!("job {job} was not {}: {}", verb.past(), verb.obstacle(state))))
        }
    }

    async fn change_selected(&self, admin: &Admin, verb: Verb) -> Result<(), Failure> {
        let Self { queue, subscriber, .. } = self;
        let selector = self.selector.read();
        // Jobs keep running while they are counted, so --yes changes them at once.
        let asks = !self.dry_run && !self.confirm.is_given();
        let mut total = self.sweep(admin, verb, self.dry_run || asks).await?;
        if asks && (total.jobs > 0 || !total.is_exact) {
            let what = total.describe(&selector);
            self.confirm.ask(&format!("{} {what} in queue {queue} for subscriber {subscriber}", verb.present()))?;
            total = self.sweep(admin, verb, false).await?;
        }
        if let Some(count) = total.left_out {
            let jobs = counted(count, true, "dead job");
            warn(format!("left out {jobs} of an earlier subscriber {subscriber}, which the present one's match excludes"));
        }
        if self.connection.is_json() {
            print_json(&ChangedJobs::from(TChangedJobs::new(total.jobs, total.is_exact, None, total.set_aside, total.left_out)))?;
        } else if self.dry_run {
            writeln!(stdout(), "would {} {}", verb.infinitive(), total.describe(&selector))?;
        } else {
            say(format_args!("{} {}", verb.past(), total.describe(&selector)));
        }
        Ok(())
    }

    /// Changes or counts the selected jobs, in as many requests as that takes.
    async fn sweep(&self, admin: &Admin, verb: Verb, dry_run: bool) -> Result<Total, Failure> {
        let bar = progress::messages(None, if dry_run { "found" } else { verb.past() });
        let mut total = Total { jobs: 0, is_exact: true, set_aside: None, left_out: None };
        let mut next = Some(String::new());
        while let Some(cursor) = next {
            let step = self.request(admin, verb, cursor, dry_run).await;
            if step.is_err() && !dry_run && total.jobs > 0 {
                bar.finish_and_clear();
                say(format_args!("{} {} before this error", verb.past(), counted(total.jobs, false, "job")));
            }
            let step = step?;
            total.add(&step);
            bar.set_position(total.jobs.unsigned_abs());
            next = step.cursor;
        }
        bar.finish_and_clear();
        Ok(total)
    }

    async fn request(&self, admin: &Admin, verb: Verb, cursor: String, dry_run: bool) -> Result<TChangedJobs, Failure> {
        let queue_name = self.queue.clone().into();
        let subscriber = self.subscriber.clone().into();
        let selector = (&self.selector.read()).into();
        let step = match verb {
            Verb::Cancel => {
                let args = CancelJobsArgs { queue_name, subscriber, selector, cursor, dry_run };
                admin.call::<CancelJobs>(&args).await?
            }
            Verb::Retry => {
                let args = RetryJobsArgs { queue_name, subscriber, selector, cursor, dry_run };
                admin.call::<RetryJobs>(&args).await?
            }
        };
        Ok(step)
    }
}

/// The sum of the results of several requests.
struct Total {
    jobs: i64,
    is_exact: bool,
    set_aside: Option<i64>,
    left_out: Option<i64>,
}

impl Total {
    fn add(&mut self, step: &TChangedJobs) {
        self.jobs += step.jobs.unwrap_or_default();
        self.is_exact &= step.exact == Some(true);
        if let Some(count) = step.set_aside {
            *self.set_aside.get_or_insert(0) += count;
        }
        if let Some(count) = step.left_out {
            *self.left_out.get_or_insert(0) += count;
        }
    }

    fn describe(&self, selector: &JobSelector) -> String {
        let set_aside = including_set_aside(self.set_aside.unwrap_or_default(), true);
        format!("{} {selector}{set_aside}", counted(self.jobs, self.is_exact, "job"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_lower_bound_makes_the_total_a_lower_bound() {
        let mut total = Total { jobs: 0, is_exact: true, set_aside: None, left_out: None };
        total.add(&TChangedJobs::new(3, false, None, 1, None));
        total.add(&TChangedJobs::new(4, true, None, 2, None));
        let described = total.describe(&JobSelector::new(Some("mail".into()), None));
        assert_eq!(described, "at least 7 jobs of topic mail (including 3 that an operator had set aside on purpose)");
    }
}
