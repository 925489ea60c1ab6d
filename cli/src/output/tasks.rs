//! The tables of tasks and workers in `status QUEUE`.

use std::collections::BTreeMap;
use std::io::{self, Write};

use hqueue::{SubscriptionStatus, TaskReport, TaskWorkload, WorkerReport};
use hqueue_protocol::text::sanitized;

use super::table::Table;
use super::{escaped, topic_list};

/// These keep the tables on one screen. The JSON is complete.
const MAX_TASKS: usize = 30;
const MAX_NAMES: usize = 3;
const MAX_ERROR_BYTES: usize = 100;

pub(super) fn write(out: &mut impl Write, subscriptions: &[SubscriptionStatus]) -> io::Result<()> {
    for status in subscriptions.iter().filter(|status| !status.tasks.is_empty()) {
        write_tasks(out, status)?;
        if !status.workers.is_empty() {
            write_workers(out, status)?;
        }
    }
    Ok(())
}

fn write_tasks(out: &mut impl Write, status: &SubscriptionStatus) -> io::Result<()> {
    let mut table = Table::new(&[
        "TASK",
        ">READY",
        ">RUNNING",
        ">WAITING",
        ">READY FOR",
        ">FINISHED",
        ">SKIPPED",
        ">DUPLICATES",
        ">FAILED",
        ">FAILED IN 5 MIN",
        ">DEAD",
        ">DEAD LETTERS",
        ">RUN TIME",
        "LAST ERROR",
    ]);
    let mut tasks: Vec<_> = status.tasks.iter().collect();
    tasks.sort_by_key(|task| is_quiet(task));
    for task in tasks.into_iter().take(MAX_TASKS) {
        let figure = |show: fn(TaskWorkload) -> String| task.workload.map_or_else(|| "-".to_owned(), show);
        table.row(vec![
            task.topic.as_ref().map_or_else(|| "(others)".to_owned(), |topic| escaped(topic).into_owned()),
            figure(|jobs| jobs.ready.to_string()),
            figure(|jobs| jobs.running.to_string()),
            figure(|jobs| jobs.waiting.to_string()),
            figure(|jobs| format!("{:.1} s", jobs.ready_for.as_secs_f64())),
            task.finished.to_string(),
            task.skipped.to_string(),
            task.duplicates.to_string(),
            task.failed.to_string(),
            task.recent_failed.to_string(),
            task.dead.to_string(),
            task.dead_letters.to_string(),
            format!("{:.1} s", task.run_time.as_secs_f64()),
            sanitized(task.last_error.as_deref().unwrap_or("-"), MAX_ERROR_BYTES),
        ]);
    }
    writeln!(out, "\ntasks of subscriber {}", status.name)?;
    table.write(out)?;
    if status.tasks.len() > MAX_TASKS {
        writeln!(out, "and {} more, which --format json lists", status.tasks.len() - MAX_TASKS)?;
    }
    Ok(())
}

/// These tasks are the first to be left out.
fn is_quiet(task: &TaskReport) -> bool {
    let unfinished = task.workload.map_or(0, |jobs| jobs.ready + jobs.running + jobs.waiting);
    [unfinished, task.recent_failed, task.dead_letters, task.skipped] == [0; 4]
}

fn write_workers(out: &mut impl Write, status: &SubscriptionStatus) -> io::Result<()> {
    let mut table = Table::new(&["WORKER", ">SLOTS", ">RUNNING", ">FULL FOR", "TASKS"]);
    for process in by_process(&status.workers) {
        for (index, worker) in process.into_iter().enumerate() {
            let name = if index == 0 { worker.name.clone() } else { format!("  {}", worker.name) };
            let full_for = worker.full_for.map_or_else(|| "-".to_owned(), |time| format!("{:.1} s", time.as_secs_f64()));
            table.row(vec![name, worker.slots.to_string(), worker.running.to_string(), full_for, tasks_of(worker)]);
        }
    }
    writeln!(out)?;
    table.write(out)
}

/// The entries of each process, beginning with its main one. The processes are sorted by that entry's name.
fn by_process(workers: &[WorkerReport]) -> Vec<Vec<&WorkerReport>> {
    let mut processes = BTreeMap::<_, Vec<_>>::new();
    for worker in workers {
        processes.entry(&worker.process).or_default().push(worker);
    }
    let mut processes: Vec<_> = processes.into_values().collect();
    for process in &mut processes {
        process.sort_by_key(|&worker| (worker.own_slots, &worker.tasks));
    }
    processes.sort_by_key(|process| process.first().map(|&worker| &worker.name));
    processes
}

fn tasks_of(worker: &WorkerReport) -> String {
    let Some(tasks) = &worker.tasks else { return "all".to_owned() };
    match tasks.split_at_checked(MAX_NAMES) {
        Some((first, more)) if !more.is_empty() => format!("{} and {} more", topic_list(first), more.len()),
        _ if worker.own_slots => format!("{} (own slots)", topic_list(tasks)),
        _ if tasks.is_empty() => "-".to_owned(),
        _ => topic_list(tasks),
    }
}
