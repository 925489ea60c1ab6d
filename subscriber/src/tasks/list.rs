//! Lists the jobs in one state, page by page.

use std::collections::VecDeque;

use hqueue_protocol::generated::{TJobSelector, TListedJob};
use hqueue_protocol::rpc::{ListJobsByState, ListJobsByStateArgs};

use super::Tasks;
use super::retry::{Attempt, Retry};
use crate::{Error, ErrorCode, JobState, JobStatus};

/// The broker looks up each job of a page, so a larger one would mostly delay the first job.
const PAGE_JOBS: i32 = 100;

/// A job in a list. Its texts are cut to 256 bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListedJob {
    /// It has the job's id.
    pub status: JobStatus,
    pub task: String,
    /// It needs the `operate` or `consume` grant.
    pub key: Option<String>,
    /// The start of the argument's JSON. It needs the `consume` grant.
    pub arguments: Option<String>,
    /// When the job became due, in milliseconds since 1970 UTC. `None` for a scheduled job.
    pub queued_at_ms: Option<i64>,
}

impl From<TListedJob> for ListedJob {
    fn from(job: TListedJob) -> Self {
        let text = |bytes: Option<Vec<u8>>| bytes.map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        Self {
            status: job.status.map(JobStatus::from).unwrap_or_default(),
            task: text(job.task).unwrap_or_default(),
            key: text(job.key),
            arguments: text(job.arguments),
            queued_at_ms: job.queued_at_ms,
        }
    }
}

/// The result of [`Tasks::jobs`].
#[derive(Debug)]
#[must_use = "a list is read only by `next`"]
pub struct Jobs<'a> {
    tasks: &'a Tasks,
    state: JobState,
    task: Option<String>,
    key: Option<String>,
    page: VecDeque<ListedJob>,
    /// `None` after the last page.
    cursor: Option<String>,
}

impl Tasks {
    /// Lists the jobs in this state. Dead, succeeded and skipped jobs come newest first, and the others oldest first. It needs the
    /// `monitor` grant.
    pub fn jobs(&self, state: JobState) -> Jobs<'_> {
        Jobs { tasks: self, state, task: None, key: None, page: VecDeque::new(), cursor: Some(String::new()) }
    }
}

impl Jobs<'_> {
    /// Lists only the jobs of this task.
    pub fn task(self, name: impl Into<String>) -> Self {
        Self { task: Some(name.into()), ..self }
    }

    /// Lists only the jobs with this key. That needs the `operate` or `consume` grant.
    pub fn key(self, key: impl Into<String>) -> Self {
        Self { key: Some(key.into()), ..self }
    }

    /// Returns `None` at the end. It fails rather than leave out the jobs of an offline partition, and can then be called again.
    pub async fn next(&mut self) -> Result<Option<ListedJob>, Error> {
        while self.page.is_empty()
            && let Some(cursor) = self.cursor.clone()
        {
            (self.page, self.cursor) = match &self.tasks.recording {
                Some(recording) => (recording.list(Some(self.state), self.task.as_deref(), self.key.as_deref()).into(), None),
                None => Box::pin(self.read_page(cursor)).await?,
            };
        }
        Ok(self.page.pop_front())
    }

    async fn read_page(&self, cursor: String) -> Result<(VecDeque<ListedJob>, Option<String>), Error> {
        let connection = &self.tasks.connection;
        let (queue_name, subscriber) = self.tasks.names();
        let selector = TJobSelector::new(self.task.clone().map(Vec::from), self.key.clone().map(Vec::from), None);
        let args =
            &ListJobsByStateArgs { queue_name, subscriber, state: self.state.to_string(), selector, cursor, limit: PAGE_JOBS };
        let read = |attempt: Attempt| async move {
            let page = attempt.prepare(connection.admin(attempt).await?.call::<ListJobsByState>(args)).await?;
            match page.warnings.filter(|warnings| !warnings.is_empty()) {
                Some(warnings) => Err(Error::Refused { code: ErrorCode::Offline, message: warnings.join("; ") }.without_effect()),
                None => Ok((page.jobs.into_iter().flatten().map(ListedJob::from).collect(), page.cursor)),
            }
        };
        Retry::new(connection.retry_for).run(read).await
    }
}
