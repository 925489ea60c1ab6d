//! The unfinished messages that are in memory.
//!
//! A *lane* is a queue of messages of which only the first can lead a call. The ordering decides only which lane a message joins:
//!
//! | Ordering    | One lane for                                                     |
//! |-------------|------------------------------------------------------------------|
//! | `partition` | the whole partition                                              |
//! | `key`       | each key                                                         |
//! | `none`      | each run of messages, which is split when their states differ    |
//!
//! A *run* is a range of consecutive ids. A lane of the third kind is *loose*: it has one run, and no message is ordered after it.
//! A lane is *quiet* if it is ready, has not failed and has a short backlog. A *former* lane was formed under other rules, and is not
//! sent from until its messages have been regrouped.
//!
//! Each lane is filed under a [`Class`], so that no event has to look at lanes that it does not concern.

mod backlog;
mod bodies;
mod calls;
mod class;
mod index;
mod lane;
mod naming;
mod pacer;
mod set;
mod setback;

pub use backlog::{Backlog, RUN_BYTES};
pub use bodies::Bodies;
pub use calls::{Calls, OpenCall};
pub use class::{Class, Classes, RANK_GAP, Rules, Timeline};
#[cfg(test)]
pub use index::MISCOUNTS_FAILURES;
pub use lane::{GIVEN_UP, Kind, LANE_BYTES, Lane, Stored};
pub use naming::{LaneId, Naming, key_of};
pub use pacer::Pacer;
pub use set::Lanes;
pub use setback::{Cause, History, Setback, Trouble, Wait, Wake};
