//! The figures by task in a subscriber's status.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use hqueue_delivery::TopicId;
use hqueue_protocol::generated::TTaskStatus;

use super::counts::sum;
use super::workload;
use crate::subscription::{MAX_TASK_ROWS, Subscription, TaskRow, TaskWorkload, Workload};
use crate::wire::to_i64;

/// `None` unless the subscriber is one for tasks.
pub fn of_subscription(subscription: &Subscription, load: Option<&Workload>) -> Option<Vec<TTaskStatus>> {
    let figures = &subscription.reporter().tasks;
    let mut letters = subscription.letters_by_task();
    if !figures.is_enabled() && letters.is_empty() {
        return None;
    }
    let mut tasks = Vec::new();
    for row in figures.rows() {
        let stored = row.topic.as_ref().and_then(|topic| letters.remove(&topic.id));
        tasks.push(to_wire(&row, stored.map_or(0, |stored| stored.letters)));
    }
    // Letters outlive rows, as after a restart.
    let only_letters = |topic, letters| TTaskStatus { topic, ..to_wire(&TaskRow::default(), letters) };
    let mut others: Vec<_> = letters.into_values().collect();
    others.sort_by_key(|stored| Reverse(stored.letters));
    let mut rest = 0;
    for stored in others {
        match stored.topic {
            Some(topic) if tasks.len() < MAX_TASK_ROWS => tasks.push(only_letters(Some(topic.name.to_vec()), stored.letters)),
            _ => rest += stored.letters,
        }
    }
    tasks.extend((rest > 0).then(|| only_letters(None, rest)));
    let unfinished = match load.filter(|load| figures.is_enabled() && !load.lacks_tasks) {
        Some(load) => add_workloads(&mut tasks, load),
        None => Vec::new(),
    };
    merge(Some(tasks), Some(unfinished))
}

/// Gives each entry its workload. Returns entries for the tasks that have nothing but unfinished jobs.
fn add_workloads(tasks: &mut [TTaskStatus], load: &Workload) -> Vec<TTaskStatus> {
    let mut left = load.tasks.clone();
    for task in tasks.iter_mut() {
        task.workload = Some(workload::of_task(&left.remove(&task.topic.as_deref().map(TopicId::of)).unwrap_or_default()));
    }
    let entry = |(task, row): (TaskWorkload, usize)| TTaskStatus {
        topic: task.topic.as_ref().filter(|_| row < MAX_TASK_ROWS).map(|topic| topic.name.to_vec()),
        workload: Some(workload::of_task(&task)),
        ..to_wire(&TaskRow::default(), 0)
    };
    left.into_values().zip(tasks.len()..).map(entry).collect()
}

fn to_wire(row: &TaskRow, letters: u64) -> TTaskStatus {
    let (recent_finished, recent_failed) = row.recent();
    let error = row.last_error.as_deref();
    TTaskStatus {
        topic: row.name().map(<[u8]>::to_vec),
        finished: Some(to_i64(row.counts.finished)),
        failed: Some(to_i64(row.counts.failed)),
        dead: Some(to_i64(row.counts.dead)),
        run_micros: Some(to_i64(row.counts.run_micros)),
        recent_finished: Some(to_i64(recent_finished)),
        recent_failed: Some(to_i64(recent_failed)),
        last_error: error.map(|error| error.text.to_string()),
        last_error_time: error.map(|error| error.at.to_string()),
        last_error_partition: error.map(|error| error.partition),
        last_error_i_d: error.map(|error| error.id.to_string()),
        dead_letters: Some(to_i64(letters)),
        workload: None,
        skipped: Some(to_i64(row.counts.skipped)),
        duplicates: Some(to_i64(row.counts.duplicates)),
    }
}

/// Adds up the entries of each task. The worst comes first, and the entry for the rest last.
pub fn merge(a: Option<Vec<TTaskStatus>>, b: Option<Vec<TTaskStatus>>) -> Option<Vec<TTaskStatus>> {
    if a.is_none() && b.is_none() {
        return None;
    }
    let mut by_topic = BTreeMap::new();
    for mut task in a.into_iter().chain(b).flatten() {
        if let Some(earlier) = by_topic.remove(&task.topic) {
            task = combine(earlier, task);
        }
        by_topic.insert(task.topic.clone(), task);
    }
    let mut tasks: Vec<TTaskStatus> = by_topic.into_values().collect();
    tasks.sort_by_key(|task| Reverse((task.topic.is_some(), task.recent_failed, task.dead_letters, backlog(task), task.failed)));
    Some(tasks)
}

fn backlog(task: &TTaskStatus) -> Option<i64> {
    task.workload.as_ref().and_then(|workload| sum(workload.ready, workload.waiting))
}

fn combine(a: TTaskStatus, b: TTaskStatus) -> TTaskStatus {
    let (newer, older) = if b.last_error_time > a.last_error_time { (b, a) } else { (a, b) };
    TTaskStatus {
        finished: sum(newer.finished, older.finished),
        failed: sum(newer.failed, older.failed),
        dead: sum(newer.dead, older.dead),
        run_micros: sum(newer.run_micros, older.run_micros),
        recent_finished: sum(newer.recent_finished, older.recent_finished),
        recent_failed: sum(newer.recent_failed, older.recent_failed),
        dead_letters: sum(newer.dead_letters, older.dead_letters),
        skipped: sum(newer.skipped, older.skipped),
        duplicates: sum(newer.duplicates, older.duplicates),
        workload: newer.workload.as_ref().zip(older.workload.as_ref()).map(|(a, b)| workload::add(a, b)),
        ..newer
    }
}
