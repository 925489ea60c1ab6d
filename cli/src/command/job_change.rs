//! What `cancel` and `retry` share: they change jobs by their ids, or the jobs of a task or key.

use std::io::Write;

use clap::Args;
use hqueue::{Admin, ErrorCode, JobState, JobStatus};
use hqueue_json::{ChangedJobs, JobSelector};
use hqueue_protocol::JobId;
use hqueue_protocol::generated::{TChangedJobs, TJobChange, TJobSelector};
use hqueue_protocol::rpc::{
    CancelJob, CancelJobArgs, CancelJobs, CancelJobsArgs, RetryJob, RetryJobArgs, RetryJobs, RetryJobsArgs,
};

use super::default_subscriber::or_default;
use super::job::write_status;
use super::job_ids::{self, JobArgument};
use super::selector::{SelectorFlags, counted, including_set_aside};
use crate::confirm::Confirm;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::print_json;
use crate::stderr::{note, say, warn};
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
    /// The ids that an SDK or the HTTP API returned, or that `jobs --state` lists.
    ///
    /// "-" reads ids, or the lines of a list, from standard input. If that input is empty, nothing is changed.
    #[arg(value_name = "JOB_ID", conflicts_with_all = ["topic", "key", "all"])]
    jobs: Vec<JobArgument>,
    /// Select the jobs of every task and key.
    #[arg(long, conflicts_with_all = ["topic", "key"])]
    all: bool,
    #[command(flatten)]
    selector: SelectorFlags,
    /// The subscriber whose jobs are changed, such as a webhook. The default is the queue's subscriber tasks or celery, or its only one.
    #[arg(long, value_name = "NAME", value_parser = values::subscriber)]
    subscriber: Option<String>,
    /// Count the jobs that --task, --key or --all select, and change nothing.
    #[arg(long, conflicts_with = "jobs")]
    dry_run: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
    /// The subscriber that is sent. With an empty name, the broker chooses that of the queue's workers.
    #[arg(skip)]
    chosen: String,
}

impl JobChange {
    pub(super) async fn run(mut self, verb: Verb) -> Result<(), Failure> {
        if self.jobs.is_empty() && !self.all && self.selector.read().selects_all() {
            let forms = "job ids, - to read them from standard input, --task, --key or --all";
            return Err(Failure::Usage(format!("say which jobs to {}: give {forms}", verb.infinitive())));
        }
        let jobs = job_ids::collect(&self.jobs).await?;
        let admin = self.connection.open().await?.admin();
        self.chosen = match or_default(&admin, &self.queue, self.subscriber.clone()).await {
            Ok(name) => name,
            // The choice is open, which does not matter for a job that is still scheduled.
            Err(ambiguous @ Failure::Usage(_)) if jobs.is_empty() || jobs.iter().any(is_stored) => return Err(ambiguous),
            // A producer or a consumer may cancel its jobs, although it may not list the subscribers.
            Err(_) => String::new(),
        };
        if self.jobs.is_empty() {
            return self.change_selected(&admin, verb).await;
        }
        let mut unchanged = Vec::new();
        let mut printed = Ok(());
        for (index, job) in jobs.iter().enumerate() {
            let change = self.change_one(&admin, verb, job).await.inspect_err(|_| {
                unchanged.iter().for_each(warn);
                if jobs.len() > 1 {
                    let untried = counted((jobs.len() - index - 1).try_into().unwrap_or(i64::MAX), true, "later job");
                    warn(format_args!("stopped at job {job}, without trying to {} {untried}", verb.infinitive()));
                }
            })?;
            if change.applied != Some(true) {
                let state = change.status.clone().map(JobStatus::from).unwrap_or_default().state;
                unchanged.push(format!("job {job} was not {}: {}", verb.past(), verb.obstacle(state)));
            }
            // A closed output counts as success, so it must neither end the work nor hide that a job is unchanged.
            printed = printed.and_then(|()| self.print(change));
        }
        if unchanged.is_empty() { printed } else { Err(Failure::failed(unchanged.join("; "))) }
    }

    async fn change_one(&self, admin: &Admin, verb: Verb, job: &JobId) -> Result<TJobChange, Failure> {
        let call = async |subscriber: &str| {
            let (queue_name, job_id, subscriber) = (self.queue.clone().into(), job.to_string(), subscriber.into());
            match verb {
                Verb::Cancel => admin.call::<CancelJob>(&CancelJobArgs { queue_name, job_id, subscriber }).await,
                Verb::Retry => admin.call::<RetryJob>(&RetryJobArgs { queue_name, job_id, subscriber }).await,
            }
        };
        let may_be_scheduled = self.subscriber.is_none() && matches!(job, JobId::Delayed { .. });
        Ok(match call(&self.chosen).await {
            // Until it is due, a job belongs to no single subscriber.
            Err(error) if may_be_scheduled && error.code() == Some(ErrorCode::WrongState) => call("").await?,
            change => change?,
        })
    }

    fn print(&self, change: TJobChange) -> Result<(), Failure> {
        if self.connection.is_json() {
            return print_json(&hqueue_json::JobChange::from(change));
        }
        Ok(write_status(&mut stdout(), change.status.map(JobStatus::from).unwrap_or_default())?)
    }

    async fn change_selected(&self, admin: &Admin, verb: Verb) -> Result<(), Failure> {
        let queue = &self.queue;
        let subscriber = self.subscriber.as_ref().map(|name| format!(" for subscriber {name}")).unwrap_or_default();
        let selector = self.selector.read();
        // Jobs keep running while they are counted, so --yes changes them at once.
        let asks = !self.dry_run && !self.confirm.is_given();
        let mut total = self.sweep(admin, verb, self.dry_run || asks).await?;
        if asks && (total.jobs > 0 || !total.is_exact) {
            let what = total.describe(&selector);
            self.confirm.ask(&format!("{} {what} in queue {queue}{subscriber}", verb.present()))?;
            total = self.sweep(admin, verb, false).await?;
        }
        if let Some(count) = total.left_out {
            let jobs = counted(count, true, "dead job");
            warn(format!("left out {jobs} of an earlier subscriber of this name, which the present one's match excludes"));
        }
        if self.connection.is_json() {
            let Total { jobs, is_exact, set_aside, left_out, kept_schedules, kept_delayed } = total;
            let changed = TChangedJobs::new(jobs, is_exact, None, set_aside, left_out, kept_schedules, kept_delayed);
            return print_json(&ChangedJobs::from(changed));
        } else if self.dry_run {
            writeln!(stdout(), "would {} {}", verb.infinitive(), total.describe(&selector))?;
        } else {
            say(format_args!("{} {}", verb.past(), total.describe(&selector)));
        }
        if let Some(count) = total.kept_schedules {
            note(format_args!(
                "this keeps {}: cancel a schedule with `delayed cancel --name`",
                counted(count, true, "matching schedule")
            ));
        }
        if let Some(count) = total.kept_delayed {
            let kept = counted(count, true, "matching delayed job");
            note(format_args!(
                "this keeps {kept}, shared with other jobs or subscribers: see `delayed list` and `delayed cancel`"
            ));
        }
        Ok(())
    }

    /// Changes or counts the selected jobs, in as many requests as that takes.
    async fn sweep(&self, admin: &Admin, verb: Verb, dry_run: bool) -> Result<Total, Failure> {
        let bar = progress::messages(None, if dry_run { "found" } else { verb.past() });
        let mut total = Total::new();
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
        let subscriber = self.chosen.clone().into();
        let selector = TJobSelector { all: self.all.then_some(true), ..(&self.selector.read()).into() };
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

const fn is_stored(job: &JobId) -> bool {
    matches!(job, JobId::Stored { .. })
}

/// The sum of the results of several requests.
struct Total {
    jobs: i64,
    is_exact: bool,
    set_aside: Option<i64>,
    left_out: Option<i64>,
    kept_schedules: Option<i64>,
    kept_delayed: Option<i64>,
}

impl Total {
    const fn new() -> Self {
        Self { jobs: 0, is_exact: true, set_aside: None, left_out: None, kept_schedules: None, kept_delayed: None }
    }

    fn add(&mut self, step: &TChangedJobs) {
        self.jobs += step.jobs.unwrap_or_default();
        self.is_exact &= step.exact == Some(true);
        for (sum, count) in [
            (&mut self.set_aside, step.set_aside),
            (&mut self.left_out, step.left_out),
            (&mut self.kept_schedules, step.kept_schedules),
            (&mut self.kept_delayed, step.kept_delayed),
        ] {
            if let Some(count) = count {
                *sum.get_or_insert(0) += count;
            }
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
        let mut total = Total::new();
        total.add(&TChangedJobs::new(3, false, None, 1, None, None, None));
        total.add(&TChangedJobs::new(4, true, None, 2, None, None, None));
        let described = total.describe(&JobSelector::new(Some("mail".into()), None));
        assert_eq!(described, "at least 7 jobs of topic mail (including 3 that an operator had set aside on purpose)");
    }
}
