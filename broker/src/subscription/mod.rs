//! Push delivery.
//!
//! ```text
//!            +------------------------- SubscriptionWorker -------------------------+
//! store ---> | MessageScanner --> bounded buffer --> Delivery --> MessageSender     | ---> consumeMessages
//!            +------------------------------------------|---------------------------+
//!                                                       +--> CheckpointUpdater
//! ```
//!
//! A [`Subscription`] has one [`SubscriptionWorker`] per partition. A worker with something to send joins the ready queue of its
//! endpoint. The endpoint runs one `MessageSender` per busy connection, and lends it to a worker for one call at a time. The senders of a
//! stream share one task.
//!
//! The module `worker` is about this *partition's worker*. Where jobs are concerned, as in `transport`, a [`Worker`] is a consumer.
//!
//! Three things bypass the scanner's bounded buffer: a read that reaches the end of the partition, messages that are read a second
//! time, and redriven letters.
//!
//! # A failed job
//!
//! 1. The consumer reports its handler's error, and `transport` returns that as the call's `Outcome`.
//! 2. `endpoint/conclusion.rs` ends the call, and `health` turns the outcome into a `Reply`. It asks
//!    [`hqueue_delivery::judge`] whether the failure is an *attempt*, which counts toward the job's limit.
//! 3. `worker/source.rs` gives the reply to the partition's `Delivery`, which sends the job again after a backoff. Only the messages that
//!    are ordered after it wait with it. `worker/progress/` stores the attempts and the due time, so that they survive a restart.
//! 4. After the last attempt, `worker/dead_letters/` copies the job to the dead-letter queue. The checkpoint can pass the job once that
//!    copy is durable. With `--on-poison block`, the job waits for an operator instead.
//!
//! The header of [`hqueue_delivery`] has the details of steps 3 and 4, and that of `dead_letters` follows a redrive.
//!
//! # Modules
//!
//! Each module imports only those below it:
//!
//! | Module | Owns |
//! |---|---|
//! | `repair` | Replacing a damaged table of waiting messages |
//! | `subscription`, `parts` | Construction, reconfiguration and shutdown |
//! | `status`, `problems`, `digest` | What operators are told |
//! | `worker` | Reading, scheduling and dead-lettering of one partition |
//! | `endpoint` | Routing, connections and calls |
//! | `transport` | Thrift calls, streams and webhooks, behind one trait |
//! | `checkpoint`, `records` | Stored progress: the checkpoint node, and the table of waiting messages |
//! | `flow` | The number and size of calls, by a policy for each kind of endpoint; windows, rates and memory |
//! | `health` | Whether an endpoint works, and the facts by which a failure is judged |
//! | `report` | Counters, history and errors |
//! | `gate`, `letter`, `outcome` | Types that several of these share |
//!
//! Ordering, retries and the checkpoint are decided by [`hqueue_delivery`].
//! `health` does no I/O and reads no clock. Locks are taken in this order: worker, endpoint group, scheduler.

mod checkpoint;
mod digest;
mod endpoint;
mod findings;
mod flow;
mod gate;
mod health;
mod letter;
mod outcome;
mod parts;
mod problems;
mod records;
mod repair;
mod report;
mod resumes;
#[cfg(test)]
mod simulation;
mod status;
#[expect(clippy::module_inception, reason = "the file is named after its type")]
mod subscription;
mod transport;
mod trend;
mod worker;

#[cfg(test)]
pub use checkpoint::RELEASES_UNKNOWN_PARTITIONS;
pub use checkpoint::{CheckpointUpdater, Checkpointed, KeepRules, Subscribed, Unread, WORKER_SUBSCRIBERS, always_holds};
pub use digest::{Behind, Digest};
#[cfg(test)]
pub use endpoint::{ADDS_AN_ATTEMPT, IGNORES_TASKS, IGNORES_WORKERS, JOB_WAKEUPS, TRUSTS_NAMES};
pub use endpoint::{Owners, Reservations};
pub use flow::{Amounts, Loan, Supply};
pub use health::Evidence;
pub use hqueue_delivery::{Held, KeyStanding, MessageState, Obstacle};
pub use letter::{DeadLetter, DeadLetterBox, LetterCounts, Recipient, Resolution, RetryLoad};
pub use outcome::Unaccepted;
pub use parts::{BrokerParts, QueueParts};
pub use records::{Janitor, RecordTable};
pub use repair::clear_damaged_records;
pub use report::{
    Attempt, AttemptFilter, AttemptOutcome, Call, CallLog, CallResult, FoundJobs, InFlightCall, Job, JobWatch, Jobs, LogEntry,
    Mover, Observed, Stage, Standing, SubscriberKey, Watchlist, Watchlists, What, listed_topic,
};
pub use report::{
    AttemptCursor, Journal, MAX_TASK_ROWS, StandingDoubt, StoredPast, SubscriberId, TaskRow, Trace, Traces, keep_newest,
};
pub use resumes::ResumeVia;
pub use status::{Status, SubscriptionState};
pub use subscription::{Subscription, TASK_SUBSCRIBER, is_for_workers};
pub use transport::{
    AttachedConsumers, ConsumerName, EndpointSpec, Link, Network, NotForwarded, Reach, STREAM_TIMER_STEP, Takes, TestResponse,
    Transports, WebhookForwarder, Worker,
};
pub use trend::Trend;
#[cfg(test)]
pub use worker::{CANCELS_WITHOUT_STORING, STATES_BUILT};
pub use worker::{
    Cancelled, Commands, LagDetail, MeasuredLag, NO_ANSWER, PullCursor, REDELIVERY_PATIENCE, Retention, SeekPlan, Selected,
    SelectedCount, SkippedJobs, SubscriptionWorker, TaskWorkload, Unfinished, Unreplayable, Unskippable, Unstopped, Workload,
    list_jobs,
};
