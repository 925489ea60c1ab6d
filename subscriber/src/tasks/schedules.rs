//! Declares a worker's schedules, and reports stored ones that its code no longer has.

use std::convert::Infallible;
use std::time::Duration;

use super::put::JobPut;
use super::retry::Wait;
use crate::{Admin, DelayedPut, Error, ErrorCode, Queue, SubscriberHealth};

/// Keeps each reply small, however many schedules the queue has.
const PAGE: u16 = 1000;
/// A warning names this many schedules, and counts the rest.
const MAX_NAMED: usize = 10;
/// Well below the shortest interval of a schedule, which is 1 s.
const RECONNECTION_POLL: Duration = Duration::from_millis(250);

/// Fails only for a mistake in the code. A worker that cannot declare its schedules can still run jobs.
pub(super) async fn declare(queue: &Queue, schedules: &[JobPut]) -> Result<(), Error> {
    for schedule in schedules {
        match Wait::new(queue.name()).run(|| schedule.send(queue)).await {
            Ok(_) => {}
            Err(Error::Refused { code: code @ (ErrorCode::Invalid | ErrorCode::TooLarge), message }) => {
                return Err(Error::Refused { code, message: format!("the schedule of task {}: {message}", schedule.task) });
            }
            Err(error @ Error::Invalid(_)) => return Err(error),
            Err(error) => {
                tracing::warn!(
                    queue = queue.name(),
                    reason = error.to_string(),
                    "the worker runs without declaring its schedules"
                );
                break;
            }
        }
    }
    Ok(())
}

/// Declares missing schedules whenever the worker has become active more than `seen` times, because the queue may have been created again.
/// Stored ones are kept, so that two versions of the code do not overwrite each other.
pub(super) async fn restore(
    queue: &Queue,
    schedules: Vec<JobPut>,
    health: &SubscriberHealth,
    mut seen: u64,
) -> Result<Infallible, Error> {
    let schedules: Vec<JobPut> = schedules.into_iter().map(JobPut::keeping_pending).collect();
    loop {
        tokio::time::sleep(RECONNECTION_POLL).await;
        let activations = health.activations();
        if activations != seen {
            seen = activations;
            declare_again(queue, &schedules).await;
        }
    }
}

async fn declare_again(queue: &Queue, schedules: &[JobPut]) {
    for schedule in schedules {
        let Err(error) = Wait::new(queue.name()).run(|| schedule.send(queue)).await else { continue };
        // A missing grant was reported at the start.
        if error.code() != Some(ErrorCode::Forbidden) {
            tracing::warn!(
                queue = queue.name(),
                task = schedule.task,
                reason = error.to_string(),
                "cannot declare a schedule again"
            );
        }
    }
}

/// Deletes nothing, because two versions of the code run side by side during a deployment.
pub(super) async fn report_stale(admin: &Admin, queue: &str, tasks: &[&str], declared: &[JobPut]) {
    let mut names = Vec::new();
    let mut count = 0_u64;
    let mut after = None;
    loop {
        let page = match Wait::new(queue).run(|| admin.list_schedules(queue, after.as_deref(), PAGE)).await {
            Ok(page) => page,
            Err(error) => return tracing::debug!(queue, reason = error.to_string(), "cannot list the stored schedules"),
        };
        let Some(last) = page.last() else { break };
        after = Some(last.handle.clone());
        for stale in page.into_iter().filter(|stored| is_stale(stored, tasks, declared)) {
            count += 1;
            if names.len() < MAX_NAMED {
                names.push(format!("{} (task {})", stale.name.unwrap_or_default(), String::from_utf8_lossy(&stale.topic)));
            }
        }
    }
    if count > 0 {
        tracing::warn!(
            queue,
            count,
            schedules = names.join(", "),
            "stored schedules are not in the code; cancel those that are obsolete"
        );
    }
}

/// A schedule in code has its task's name as its name and key. Any other one of a known task was made at run time.
fn is_stale(stored: &DelayedPut, tasks: &[&str], declared: &[JobPut]) -> bool {
    let task = &*String::from_utf8_lossy(&stored.topic);
    let is_from_code = stored.name.as_deref() == Some(task) && stored.key.as_ref() == Some(&stored.topic);
    !declared.iter().any(|schedule| schedule.task == task) && (is_from_code || !tasks.contains(&task))
}
