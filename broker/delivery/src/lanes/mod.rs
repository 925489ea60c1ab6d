//! The unfinished messages that are in memory.
//!
//! A *lane* is a queue of messages of which only the first can lead a call. The ordering decides only which lane a message joins:
//!
//! | Ordering    | One lane for                                                     |
//! |-------------|------------------------------------------------------------------|
//! | `partition` | the whole partition                                              |
//! | `key`       | each key, topic or name, as `sorting.rs` says                    |
//! | `none`      | each run of messages, which is split when their states differ    |
//!
//! A *run* is a range of consecutive ids. A lane of the third kind is *loose*: it has one run, and no message is ordered after it.
//! A lane is *quiet* if it is short, goes before the line (`turns.rs`) and can be sent to any endpoint. A *former* lane was formed under
//! other rules, and is not sent from until its messages have been regrouped.
//!
//! A *parallel* lane can have several calls, because each call *detaches* its messages into loose lanes. A message that fails thus waits
//! alone. The parallel lane and these *side lanes* form a *group*, which has the limit and the rate of its key (`groups.rs`).
//!
//! Each lane is filed under a [`Class`], so that no event has to look at lanes that it does not concern.

mod backlog;
mod bloom;
mod bodies;
mod calls;
mod changed;
mod class;
pub mod detach;
mod files;
mod groups;
mod index;
mod lane;
mod latecomers;
mod line;
mod naming;
mod pacer;
mod parking;
mod patch;
mod pool;
mod selection;
mod set;
mod setback;
mod skips;
mod sorting;
mod topics;
mod turns;
mod unsorted;
mod wait_end;

pub use backlog::{Backlog, RUN_BYTES};
pub use bloom::Bloom;
pub use bodies::Bodies;
pub use calls::{CallState, Calls, Job, OpenCall};
pub use changed::{ChangedPools, Stock};
pub use class::{Class, Classes, Rules, Timeline};
pub use groups::{GroupEvent, Groups};
#[cfg(any(test, feature = "checks"))]
pub use index::MISCOUNTS_FAILURES;
pub use lane::{ENCODED_RUN_BYTES, GIVEN_UP, INLINE_RUNS, Kind, LANE_BYTES, Lane, LastTask, MIN_BACKLOG, Stored};
pub use line::{NextTurn, requeue_group};
pub use naming::{Group, LaneId, LaneMap, Naming};
pub use pacer::{Pacer, pace_new_keys};
pub use patch::{PIECE_RUNS, Patch, end_of};
pub use pool::Pool;
pub use selection::Selection;
pub use set::Lanes;
pub use setback::{Cause, FailureCounts, History, Setback, Wait, Wake};
#[cfg(any(test, feature = "checks"))]
pub use skips::CANCELS_NEIGHBOURS;
pub use skips::{Skips, Stop};
pub use sorting::{Parallelism, Sorting, key_of};
pub use topics::TopicPool;
pub use turns::{LeaderChoice, List, MAX_PASSES, Round};
pub use wait_end::{NANOS_PER_MS, WaitEnd};
