//! The calls of the command `tasks` that count, list, retry, pause and await jobs.

use hqueue::tasks::{JobCounts, ListedJob, Tasks};
use hqueue::{Error, JobState};
use tokio::time::timeout;

use super::tasks::{millis, option};
use super::{invalid, status_words};

/// A wait that times out fails with [`Error::Closed`].
pub async fn call(tasks: &Tasks, words: &[&str]) -> Result<Option<String>, Error> {
    let task = words.get(1).copied().filter(|task| !task.is_empty());
    match words {
        ["wait", job_id, time] => {
            Ok(Some(status_words(timeout(millis(time)?, tasks.wait(job_id)).await.or(Err(Error::Closed))??)))
        }
        ["counts", ..] => {
            let JobCounts { scheduled, queued, running, retrying, dead, is_paused, .. } = tasks.counts(task).await?;
            let scheduled = scheduled.map_or_else(|| "-".to_owned(), |count| count.to_string());
            Ok(Some(format!("{scheduled} {queued} {running} {retrying} {dead} {is_paused}")))
        }
        ["jobs", state, selection @ ..] => list(tasks, state, selection).await.map(|count| Some(count.to_string())),
        ["retry-job", job_id] => Ok(Some(tasks.retry_job(job_id).await?.to_string())),
        ["pause", ..] => tasks.pause(task).await.map(|()| None),
        ["unpause", ..] => tasks.unpause(task).await.map(|()| None),
        _ => Err(invalid("unknown call")),
    }
}

async fn list(tasks: &Tasks, state: &str, selection: &[&str]) -> Result<usize, Error> {
    use JobState::{Dead, Queued, Retrying, Running, Scheduled, Skipped, Succeeded};
    let state =
        [Scheduled, Queued, Running, Retrying, Succeeded, Dead, Skipped].into_iter().find(|known| known.as_str() == state);
    let mut jobs = tasks.jobs(state.unwrap_or_default());
    for word in selection {
        jobs = match option(word) {
            ("task", name) => jobs.task(name),
            ("key", key) => jobs.key(key),
            _ => return Err(invalid("unknown option")),
        };
    }
    let mut count = 0;
    while let Some(ListedJob { status, task, key, .. }) = jobs.next().await? {
        println!("job {} {task} {} {}", status.job_id, key.as_deref().unwrap_or("-"), status.state);
        count += 1;
    }
    Ok(count)
}
