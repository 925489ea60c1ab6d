//! Declares a worker's schedules, and reports stored ones that its code no longer has or that differ from it.

use std::convert::Infallible;
use std::time::Duration;

use hqueue_protocol::generated::TDeclaredSchedule;
use hqueue_protocol::rpc;
use tokio::sync::watch;
use tokio::time::sleep;

use super::put::JobPut;
use super::retry::Wait;
use crate::{Admin, DelayedPut, Error, ErrorCode, Queue};

/// Keeps each reply small, however many schedules the queue has.
const PAGE: u16 = 1000;
/// A warning names this many schedules, and counts the rest.
const MAX_NAMED: usize = 10;
/// A schedule of every minute loses at most one occurrence to a truncation.
const RESTORE_INTERVAL: Duration = Duration::from_secs(20);

/// How a registration names a schedule in the code.
pub(super) fn to_declared(schedule: &JobPut) -> TDeclaredSchedule {
    let task = schedule.task;
    TDeclaredSchedule { topic: Some(task.into()), name: Some(task.to_owned()), key: Some(task.into()) }
}

/// Fails for a mistake in the code or a missing grant, with which a schedule would never run. `restore` repeats what else fails.
pub(super) async fn declare(queue: &Queue, schedules: &[JobPut]) -> Result<(), Error> {
    for schedule in schedules {
        match Wait::new(queue.name()).run(|| schedule.send(queue)).await {
            Ok(_) => {}
            Err(Error::Refused { code: code @ (ErrorCode::Invalid | ErrorCode::TooLarge | ErrorCode::Forbidden), message }) => {
                return Err(refused(schedule.task, code, &message));
            }
            Err(error @ Error::Invalid(_)) => return Err(error),
            Err(error) => {
                tracing::warn!(queue = queue.name(), reason = error.to_string(), "the worker has not declared its schedules yet");
                break;
            }
        }
    }
    Ok(())
}

fn refused(task: &str, code: ErrorCode, message: &str) -> Error {
    Error::Refused { code, message: format!("the schedule of task {task}: {message}") }
}

/// A schedule in the code, and what is known about the stored one.
struct Kept {
    put: JobPut,
    /// Every declaration and occurrence changes the handle, so the rule behind this one needs no further comparison.
    compared: Option<String>,
    /// The stored rule if it differs from the code, and otherwise empty.
    difference: String,
}

impl Kept {
    /// Warns once about each stored rule that differs.
    async fn compare(&mut self, admin: &Admin, queue: &str, handle: Option<String>) {
        if handle == self.compared {
            return;
        }
        let task = self.put.task;
        let rule = self.put.publish.0.naming.clone().unwrap_or_default();
        let args = rpc::CompareScheduleArgs {
            queue_name: queue.into(),
            name: task.to_owned(),
            key: task.into(),
            cron: rule.cron.unwrap_or_default(),
            time_zone: rule.time_zone.unwrap_or_default(),
            every_ms: rule.every_ms.unwrap_or_default(),
        };
        let stored = match admin.call::<rpc::CompareSchedule>(&args).await {
            Ok(stored) => stored,
            Err(error) => return tracing::debug!(queue, task, reason = error.to_string(), "cannot compare a schedule"),
        };
        if !stored.is_empty() && stored != self.difference {
            let advice = "if this version should apply, restart one of its workers";
            tracing::warn!(queue, task, stored, "the stored schedule differs from the code; {advice}");
        }
        self.compared = handle;
        self.difference = stored;
    }
}

/// Declares missing schedules at intervals, and after each reconnection, because the queue may have been created again.
/// Stored ones are kept, so that two versions of the code do not overwrite each other.
pub(super) async fn restore(
    admin: &Admin,
    queue: &Queue,
    schedules: Vec<JobPut>,
    mut activations: watch::Receiver<()>,
) -> Result<Infallible, Error> {
    let keep = |put: JobPut| Kept { put: put.keeping_pending(), compared: None, difference: String::new() };
    let mut schedules: Vec<Kept> = schedules.into_iter().map(keep).collect();
    loop {
        tokio::select! {
            Ok(()) = activations.changed() => {}
            () = sleep(RESTORE_INTERVAL), if !schedules.is_empty() => {}
            else => return std::future::pending().await,
        }
        declare_again(admin, queue, &mut schedules).await?;
    }
}

async fn declare_again(admin: &Admin, queue: &Queue, schedules: &mut [Kept]) -> Result<(), Error> {
    for schedule in schedules {
        let task = schedule.put.task;
        match Wait::new(queue.name()).run(|| schedule.put.send(queue)).await {
            Ok(published) if published.duplicate => schedule.compare(admin, queue.name(), published.handle).await,
            Ok(_) => tracing::warn!(queue = queue.name(), task, "restored a schedule that was missing"),
            Err(Error::Refused { code: code @ ErrorCode::Forbidden, message }) => return Err(refused(task, code, &message)),
            Err(error) => {
                tracing::warn!(queue = queue.name(), task, reason = error.to_string(), "cannot declare a schedule again")
            }
        }
    }
    Ok(())
}

/// Deletes nothing, because two versions of the code run side by side during a deployment.
pub(super) async fn report_stale(admin: &Admin, queue: &str, handled: &[&str], enqueue_only: &[&str], declared: &[JobPut]) {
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
        for stale in page.into_iter().filter(|stored| is_stale(stored, handled, enqueue_only, declared)) {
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
fn is_stale(stored: &DelayedPut, handled: &[&str], enqueue_only: &[&str], declared: &[JobPut]) -> bool {
    let task = &*String::from_utf8_lossy(&stored.topic);
    let is_from_code = stored.name.as_deref() == Some(task) && stored.key.as_ref() == Some(&stored.topic);
    let is_unexpected = if handled.contains(&task) { is_from_code } else { !enqueue_only.contains(&task) };
    is_unexpected && !declared.iter().any(|schedule| schedule.task == task)
}
