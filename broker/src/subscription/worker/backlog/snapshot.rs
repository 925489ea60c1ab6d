//! What a worker knows about its backlog at one moment.

use hqueue_delivery::TopicId;
use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

use super::lag::LagDetail;
use super::task_counts::{TaskCounts, TaskTotal};
use crate::subscription::worker::context::WorkerContext;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;
use crate::time::Moment;

#[derive(Debug)]
pub(super) struct Snapshot {
    pub(super) checkpoint: MessageId,
    /// The worker knows about the messages up to here.
    pub(super) read_to: MessageId,
    /// Those of them that are not finished.
    pub(super) unfinished: u64,
    /// The later messages that a former owner has finished.
    pub(super) finished_unread: u64,
    /// Some of the unfinished messages may turn out to be unwanted or removed when they are read again.
    pub(super) may_hold_too_many: bool,
    /// The oldest unfinished message, or an id just before it.
    pub(super) oldest: Option<MessageId>,
    /// Some unfinished messages are only in the record, so `oldest` may be no message's id.
    pub(super) is_partly_stored: bool,
    /// The oldest one without the jobs in their first attempt. A worker may take hours for a job without being behind.
    pub(super) oldest_not_running: Option<MessageId>,
    /// Only for [`LagDetail::Workload`], since it visits every lane in memory.
    pub(super) load: Option<Load>,
}

#[derive(Debug, Default)]
pub(super) struct Load {
    /// How the unfinished messages divide.
    pub(super) known: hqueue_delivery::Workload,
    /// Nothing is sent, so nothing is ready.
    pub(super) is_suspended: bool,
    pub(super) paused: Vec<TopicId>,
    /// `None` until the jobs have been counted by task.
    pub(super) totals: Option<Vec<TaskTotal>>,
}

impl Snapshot {
    /// Of a worker that holds nothing but its checkpoint.
    pub const fn at(checkpoint: MessageId, load: Option<Load>) -> Self {
        Self {
            checkpoint,
            read_to: checkpoint,
            unfinished: 0,
            finished_unread: 0,
            may_hold_too_many: false,
            oldest: None,
            is_partly_stored: false,
            oldest_not_running: None,
            load,
        }
    }

    pub fn take(worker: &SubscriptionWorker, detail: LagDetail) -> Self {
        let mut load = matches!(detail, LagDetail::Workload { .. }).then(|| Load::of_subscription(&worker.context));
        let state = match worker.state.lock_if_awake() {
            Ok(state) => state,
            Err(checkpoint) => return Self::at(checkpoint.id, load),
        };
        let report = state.delivery.report();
        let details = state.delivery.details();
        if let Some(load) = &mut load {
            load.known = details.workload(Instant::now(), Moment::now().0);
            load.is_suspended |= state.is_stopped();
            // The counts are dropped when the last job that they cover ends.
            let is_caught_up = report.phase.reads() && report.token.is_none() && !state.reading.is_behind();
            load.totals = state.counting.task_counts.as_deref().map_or(is_caught_up.then(Vec::new), TaskCounts::totals);
        }
        let skips_running = detail != LagDetail::Count && state.delivery.has_running_jobs();
        Self {
            checkpoint: report.checkpoint.id,
            read_to: report.read_position.id,
            unfinished: report.unfinished,
            finished_unread: report.finished_unread,
            may_hold_too_many: report.spans_filters || !report.phase.reads() || state.reading.filter().hides_messages(),
            oldest: report.oldest,
            is_partly_stored: state.depends_on_table(),
            oldest_not_running: if skips_running { details.oldest_not_running() } else { report.oldest },
            load,
        }
    }
}

impl Load {
    /// The load of a worker that has read nothing.
    fn of_subscription(context: &WorkerContext) -> Self {
        Self {
            known: hqueue_delivery::Workload::default(),
            is_suspended: context.gate.is_paused() || context.gate.is_disabled() || context.gate.is_held(),
            paused: context.options().paused_topics().map(TopicId::of).collect(),
            totals: Some(Vec::new()),
        }
    }
}
