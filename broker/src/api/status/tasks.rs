//! The figures by task in a subscriber's status.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use hqueue_protocol::generated::TTaskStatus;

use super::counts::sum;
use crate::subscription::{MAX_TASK_ROWS, Subscription, TaskRow};
use crate::wire::to_i64;

/// `None` unless the subscriber is one for tasks.
pub fn of_subscription(subscription: &Subscription) -> Option<Vec<TTaskStatus>> {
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
    merge(Some(tasks), (rest > 0).then(|| vec![only_letters(None, rest)]))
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
    tasks.sort_by_key(|task| Reverse((task.topic.is_some(), task.recent_failed, task.dead_letters, task.failed)));
    Some(tasks)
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
        ..newer
    }
}
