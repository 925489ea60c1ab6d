//! Delivery of one partition to one subscriber, as a state machine without I/O, locks or a clock. It is not a stable API.
//!
//! Two methods drive a [`Delivery`]. [`Delivery::handle`] takes an [`Event`], which says what has happened. [`Delivery::poll`] takes a
//! [`Demand`], which says what the caller could do now, and returns the [`Action`] to carry out. The result of an action comes back as
//! another event. The same inputs always give the same actions. The caller is the broker's `SubscriptionWorker`.
//!
//! A few other methods change it too. [`Delivery::commit`] applies a pull consumer's commit, [`Delivery::bid`] prepares an offer to the
//! subscriber's [`Shares`], and [`Delivery::cache_workload`] stores counts that only reports use.
//!
//! After each event and demand, [`Delivery::next_ending`] says which messages have ended, and how. That is the only source of the
//! broker's counts of messages and of their history.
//!
//! A message that has been read and is not finished waits in a *lane*: a queue of ids, of which only the first can lead a call. Bodies
//! stay in the log. Lanes that wait for long, or do not fit in memory, are stored in the *record*. The *checkpoint* is the point before
//! the oldest message of any lane.
//!
//! A key or topic that runs in parallel keeps its backlog in one lane, and each call moves its messages to lanes of their own.
//! `lanes/mod.rs` explains this.
//!
//! A worker may take only some topics, each with a policy. `choose/step.rs` applies that just before a call, and `lanes/topics.rs` keeps
//! the lanes that wait for another worker or for the end of their topic's pause.
//!
//! A unique job is skipped there too, if an equal one has done its work (`choose/unique.rs`).
//!
//! Fairness has two levels. [`Shares`] spans a subscriber's partitions, and gives each free slot to a task and a partition.
//! `choose/selector.rs` then chooses the key.
//!
//! # The life of a message
//!
//! ```text
//!                +------------ waiting <----+ failed, busy or deferred
//!                v                          |
//! log --read--> ready ---send---> in a call +---------------------------------------> finished
//!                ^                          |          accepted                          ^
//!                |                          | rejected, out of attempts, or too old      | the letter is stored
//!                +--resume--- blocked <-----+----> dead ---------------------------------+
//! ```
//!
//! To follow a failed job from the reply to its dead letter:
//!
//! 1. The caller asks [`judge`] whether the failure counts. `machine.rs` gets [`Event::Completed`] with that [`Reply::Failed`], and passes
//!    it to `Replies::apply` in `fail/replies.rs`.
//! 2. `decline_first` there blames the call's first message. Through `effect_of`, `RetryState::on_failure` in `fail/retry.rs` counts the
//!    attempt and chooses the backoff. Both are kept in the lane's *setback* (`lanes/setback.rs`).
//! 3. After every change, `Lane::class_under` in `lanes/lane.rs` derives what the lane waits for. Once the backoff has passed, its class
//!    is `RETRY`, or `FAILED` if the failure was no attempt, and `choose/selector.rs` gives it another call.
//! 4. When the job fails its last attempt alone in a call, `decline_first` calls `Poison::give_up` in `fail/poison.rs`. The class becomes
//!    `DEAD`, or `BLOCKED` with `--on-poison block`.
//! 5. [`Demand::Letters`] now returns the job from `letters` in the same file. The broker appends it to the dead-letter queue
//!    (`broker/src/subscription/worker/dead_letters/`), and [`Event::DeadLettered`] finishes it.
//!
//! A redrive brings the letter back with [`Event::Offered`]. It takes steps 1 to 4 in a second set of lanes, which allows one attempt and
//! does not affect the checkpoint (`redrive/mod.rs`). If it is accepted, [`Action::RemoveLetters`] takes it out of the dead-letter queue.
//! A retry is a series of such offers, one for each attempt (`redrive/retries.rs`).
//!
//! # Phases
//!
//! ```text
//!           head read          new filter, ordering or replay       calls have ended
//! Opening ------------> Running ------------------------> Draining ------------------> Regrouping
//!                        ^ | ^                                                             |
//!       calls have ended | | +------------------ no former lane is left -------------------+
//!                        | v the record was deleted
//!                      Abandoning
//! ```
//!
//! [`Phase`] says what each allows. A damaged record leads from any phase to `Stopped`, and a seek to `Running`. `Regrouping` also follows
//! when the record has former lanes, or when the overflow lane of `read/overflow.rs` becomes one.
//!
//! # Modules
//!
//! Each module imports only those below it.
//!
//! | Module | Owns |
//! |---|---|
//! | `machine`, `event` | Events in, actions out |
//! | `account` | Which messages have ended, and how |
//! | `takeover` | Jobs and results from elsewhere, and the wait for them |
//! | `upkeep` | When the record is scanned, written and evicted |
//! | `dispatch` | The steps from a free slot to a call |
//! | `report` | What the broker and its operators are told |
//! | `redrive` | Messages that are sent again by command |
//! | `choose` | The next call and the next read |
//! | `shares` | Which task and partition get a free slot |
//! | `read` | Sorting what was read into lanes, and the checkpoint |
//! | `fail` | Whether a failure counts; replies, backoff and poison |
//! | `record` | Loading, writing, eviction and the format |
//! | `lanes` | What waits, and what is in a call |
//! | `call`, `chunk`, `ending`, `epoch`, `ids`, `phase`, `tasks` | Types that several of these share |

mod account;
mod call;
mod call_table;
mod choose;
mod chunk;
mod dispatch;
mod ending;
mod endpoints;
mod epoch;
mod event;
mod fail;
mod ids;
mod lanes;
mod machine;
mod phase;
mod read;
mod record;
mod redrive;
mod report;
mod shares;
mod takeover;
mod tasks;
#[cfg(test)]
mod tests;
mod topic_runs;
mod upkeep;

pub use call::{CallId, Capacity, Failure, Reply, Request, RetryAfter, Suspicion};
pub use call_table::CallTable;
pub use choose::adoption::Unadopted;
#[cfg(any(test, feature = "checks"))]
pub use choose::{COVERS_LATER_JOBS, KEEPS_COVERS};
pub use chunk::{Chunk, Missing, Position};
pub use ending::{Ending, How, IdRanges, LogStart, Loss, UnreadLoss};
pub use endpoints::EndpointIds;
pub use epoch::Epoch;
pub use event::{Action, Demand, Event, Losses, Need, Start};
#[cfg(any(test, feature = "checks"))]
pub use fail::FORGIVES_LAST_ATTEMPTS;
pub use fail::skips::Swept;
pub use fail::{
    AttemptLimit, FailureCause, FailureFacts, FailureOrigin, Grounds, Letter, MAX_OUTAGE_DELAY, SKIPPED, Verdict, judge,
};
#[cfg(any(test, feature = "checks"))]
pub use lanes::{CANCELS_NEIGHBOURS, MISCOUNTS_FAILURES};
pub use lanes::{GIVEN_UP, LANE_BYTES, Parallelism, Selection, Stop};
pub use machine::Delivery;
pub use phase::{Change, Phase};
pub use record::{
    Census, Damaged, Listing, Occasion, Query, RecordWrite, Token, finished_ids, head_key, rows_of, subscriber_of, token_of,
};
pub use redrive::{MAX_OFFERS, Retry, RetryOffer, RetryProgress, Unaccepted};
pub use report::{
    Blockage, Details, Held, KeyStanding, MessageReport, MessageState, Obstacle, Obstacles, Report, Running, TaskLoad,
    Whereabouts, Workload,
};
pub use shares::{Bid, Decision, Shares};
pub use takeover::{
    Applied, ClaimEvent, End, Finished, Hold, HoldEvent, IdRun, JOB_GRACE, Jobs, Proof, Recovery, ReportedLetter, TakeoverClaim,
};
pub use tasks::{
    Grant, Recipient, Roster, Share, Stale, TaskList, TaskPolicy, Topic, TopicId, Unserved, Wanted, has_task_outages,
};
pub use topic_runs::TopicRuns;
pub use upkeep::Rows;
