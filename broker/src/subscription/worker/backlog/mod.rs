//! Counts a partition's lag, and divides it into ready, running and waiting messages, for `status`, the metrics and autoscalers.
//!
//! The worker knows the messages that it has read, and only the store knows the later ones. So a measurement takes one `snapshot` of the
//! worker under its lock, and asks the store about what follows the snapshot's read position (`store_counts`). The pure function in `lag`
//! adds the two. Delivery can go on meanwhile, because each message is on one side of that position. A measurement may let the worker
//! count expired messages, and then starts over once. It must not cause a write, or wake a resting worker.
//!
//! For example, the worker has read ten jobs, of which six have finished, one is running and three wait for retries. The store has five
//! more. The lag is nine: five ready, one running and three waiting.
//!
//! `workload` defines the three parts. Neither the worker nor the store knows each job's task, so `task_load` reads a backlog once to
//! count it by task, and `task_counts` keeps those totals up to date.

pub mod lag;
mod snapshot;
pub mod store_counts;
mod task_counts;
pub mod task_load;
pub mod workload;

use hqueue_delivery::{Delivery, Ending, Event, How};

use self::task_counts::TaskCounts;
use super::account::Circumstances;
use super::read::Reading;

#[derive(Debug, Default)]
pub struct Counting {
    /// Kept from a report until nothing is unfinished.
    task_counts: Option<Box<TaskCounts>>,
    /// A task is counting the messages in the record that are due.
    is_counting_due: bool,
    /// A task is counting the jobs by task.
    is_counting_tasks: bool,
}

impl Counting {
    pub const fn can_rest(&self) -> bool {
        !self.is_counting_due && !self.is_counting_tasks
    }

    #[inline]
    pub fn observe(&mut self, event: &Event<'_>) {
        let Some(counts) = &mut self.task_counts else { return };
        match event {
            Event::Read(chunk) => counts.on_read(&chunk.slices, chunk.end.id),
            Event::Removed(start) => counts.forget_unread(start.unread.map_or(0, |unread| unread.messages)),
            Event::Seek(..) | Event::Replay(_) | Event::Rescan { .. } | Event::RecordLost => self.task_counts = None,
            _ => {}
        }
    }

    #[inline]
    pub fn on_ending(&mut self, ending: &Ending, circumstances: &Circumstances<'_, '_>, delivery: &Delivery, reading: &Reading) {
        let Some(counts) = &mut self.task_counts else { return };
        match (ending.how, circumstances) {
            _ if delivery.report().checkpoint.id >= counts.counted_to() && !reading.is_behind() => self.task_counts = None,
            (How::Stale(_, task) | How::Cancelled(task), _) | (How::Dead, &Circumstances::Letter(_, task)) => {
                counts.remove(task, ending.messages)
            }
            (How::Consumed, Circumstances::Call(Some(report))) => {
                for (task, jobs) in report.tally.next_topics(u32::try_from(ending.messages).unwrap_or(u32::MAX)) {
                    counts.remove(task, jobs.into());
                }
            }
            _ => {}
        }
    }
}
