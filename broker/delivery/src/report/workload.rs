//! Divides the unfinished messages that have been read into ready, running and waiting ones.

use std::collections::{BTreeMap, BTreeSet};

use hqueue_metadata::Ordering;
use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

use crate::choose::Room;
use crate::fail::RetryState;
use crate::ids::id_of;
use crate::lanes::{Calls, Class, Classes, Kind, Lane, Lanes, NANOS_PER_MS, WaitEnd};
use crate::tasks::TopicId;

/// The messages that are neither ready nor running are waiting. Times are milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Workload {
    pub ready: u64,
    pub running: u64,
    /// How many of the ready and waiting ones have failed or were deferred.
    pub retrying: u64,
    /// When the oldest ready message became due.
    pub due_ms: Option<i64>,
    /// No ready message whose task is unknown became due before this.
    pub other_due_ms: Option<i64>,
    /// No unread message can be sent before one that is waiting.
    pub holds_unread: bool,
    /// When that last ended.
    pub unread_freed_ms: Option<i64>,
    pub tasks: BTreeMap<TopicId, TaskLoad>,
    /// The first message and the size of each call whose tasks are unknown.
    pub other_calls: Vec<(MessageId, u64)>,
}

/// The jobs that are known to be of one task. A lane knows only the task of its first jobs, and absent lanes that wait are left out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TaskLoad {
    pub ready: u64,
    pub running: u64,
    pub waiting: u64,
    pub retrying: u64,
    pub due_ms: Option<i64>,
}

impl TaskLoad {
    fn add_ready(&mut self, jobs: u64, due_ms: Option<i64>) {
        self.ready += jobs;
        self.due_ms = self.due_ms.into_iter().chain(due_ms).min();
    }
}

impl Workload {
    pub(super) fn of(room: Room<'_>, calls: &Calls, retry: &RetryState, now: Instant, wall_ms: i64) -> Self {
        let lanes = room.lanes;
        let time = lanes.rules().timeline.time_of(now);
        let origin_ms = wall_ms.saturating_sub_unsigned(time / NANOS_PER_MS);
        let is_throttled = |task: Option<TopicId>, class| {
            Classes::THROTTLED.has(class)
                && task.is_some_and(|task| retry.outages().is_failing(task))
                && !retry.open_classes(task, now).has(class)
        };
        let next_probe = |task: Option<TopicId>| retry.outages().next_probe(task?);
        let mut probed = BTreeSet::new();
        let mut workload = Self::default();
        workload.add_calls(calls);
        for (_, lane) in lanes.iter() {
            let sent_to = lane.flight.unwrap_or(0);
            let sent = lane.backlog.front().iter().take_while(|run| run.first < sent_to);
            let running: u64 = sent.map(|run| u64::from(run.count_below(sent_to))).sum();
            workload.running += running;
            let of_task = jobs_of_first_task(lane).saturating_sub(running);
            let mut task = lane.topic_id().filter(|_| of_task > 0).map(|topic| workload.tasks.entry(topic).or_default());
            if lane.trouble().is_some() && lane.flight.is_none() && (lane.class.is_ready() || lane.class.is_timed()) {
                workload.retrying += 1;
                task.iter_mut().for_each(|task| task.retrying += 1);
            }
            let is_due =
                lane.backlog.count() > running && !waits(lanes, lane, time) && !is_throttled(lane.topic_id(), lane.class);
            let due_ms = lane.backlog.first_from(sent_to).map(|next| lane.wait_end.due_ms(next, origin_ms));
            let probe = next_probe(lane.topic_id()).filter(|_| lane.is_held_by_outage());
            if let (Some(at), Some(task)) = (probe, task.as_deref_mut()) {
                // A throttle lets one job of the task through, however many are due.
                let is_open = retry.open_classes(lane.topic_id(), now).has(Class::FAILED);
                let is_probe = is_due && is_open && probed.insert(lane.topic_id());
                task.waiting += of_task - u64::from(is_probe);
                if is_probe {
                    let due_ms = due_ms.max(WaitEnd::at(lanes.rules().timeline.time_of(at)).wall_ms(origin_ms));
                    task.add_ready(1, due_ms);
                    workload.add_ready(1, due_ms);
                }
            } else if is_due {
                let ready = lane.backlog.count() - running;
                let has_others = task.is_none() || ready > of_task;
                if let Some(task) = task {
                    task.add_ready(of_task, due_ms);
                }
                if has_others {
                    workload.note_others(due_ms);
                }
                workload.add_ready(ready, due_ms);
            } else if let Some(task) = task {
                task.waiting += of_task;
            }
        }
        for (topic, times) in room.record.into_iter().flat_map(|record| record.due().topics()) {
            // The count does not tell retries from new jobs, but memory has the first of each kind.
            let has_new_jobs = lanes.index().pool(*topic).is_some_and(|pool| !pool.classes().and(Classes::CLEAN).is_empty());
            if !is_paused(lanes, *topic) && (has_new_jobs || next_probe(*topic).is_none()) {
                workload.add_ready(times.messages(), times.earliest_ms());
                if let Some(topic) = topic {
                    workload.tasks.entry(*topic).or_default().add_ready(times.messages(), times.earliest_ms());
                }
                // A stored lane is counted toward its first task, but can have jobs of others.
                workload.note_others(times.earliest_ms());
            }
        }
        if let Some(record) = room.record {
            workload.retrying +=
                Classes::TIMED.or(Classes::RETRIES).iter().map(|class| record.absent().count(class)).sum::<u64>();
        }
        let barrier = barrier(room);
        workload.holds_unread = barrier.is_some_and(|lane| waits(lanes, lane, time));
        workload.unread_freed_ms = barrier.map(|lane| lane.wait_end).unwrap_or_default().wall_ms(origin_ms);
        if lanes.rules().ordering == Ordering::Partition {
            let freed_ms = lanes.partition_wait_end().wall_ms(origin_ms);
            workload.unread_freed_ms = workload.unread_freed_ms.max(freed_ms);
            workload.due_ms = workload.due_ms.and(workload.due_ms.max(freed_ms));
        }
        workload
    }

    fn add_calls(&mut self, calls: &Calls) {
        for call in calls.iter().filter(|call| !call.is_redelivery) {
            for (topic, jobs) in call.topics.within(0..u32::MAX) {
                self.tasks.entry(topic).or_default().running += u64::from(jobs);
            }
            if call.topics.first().is_none() {
                self.other_calls.extend(call.parts.first().map(|(first, _)| (id_of(*first), call.messages())));
            }
        }
    }

    fn note_others(&mut self, due_ms: Option<i64>) {
        self.other_due_ms = self.other_due_ms.into_iter().chain(due_ms).min();
    }

    pub fn add_ready(&mut self, messages: u64, due_ms: Option<i64>) {
        self.ready += messages;
        self.due_ms = self.due_ms.into_iter().chain(due_ms).min();
    }
}

fn jobs_of_first_task(lane: &Lane) -> u64 {
    match lane.sole_topic() {
        Some(_) => lane.backlog.count(),
        None => lane.backlog.front_below(lane.topic_to).map(|run| u64::from(run.count)).sum(),
    }
}

/// The lane that has to move on before more messages are read.
fn barrier(room: Room<'_>) -> Option<&Lane> {
    let lanes = room.lanes;
    if room.span_left() == 0 {
        lanes.oldest()
    } else {
        lanes.get(lanes.rules().lane_of(None)?).filter(|lane| !lane.backlog.is_empty())
    }
}

/// Whether the lane's messages that are not in a call wait for more than a consumer or their turn.
fn waits(lanes: &Lanes, lane: &Lane, time: u64) -> bool {
    if lane.is_unsorted() {
        return !lanes.has_crowd() || !lanes.roster().paused.is_empty();
    }
    // Without a consumer, no timer moves a lane out of its timed class.
    let is_due = lane.class.is_ready() || (lane.class.is_timed() && lane.order <= time);
    // An ordered key is charged only when its call ends.
    let is_paced = lane.kind == Kind::Key && lane.flight.is_some() && lanes.rules().interval.is_some();
    !is_due || is_paced || is_paused(lanes, lane.topic_id())
}

fn is_paused(lanes: &Lanes, topic: Option<TopicId>) -> bool {
    topic.is_some_and(|topic| lanes.roster().paused.contains(&topic))
}
