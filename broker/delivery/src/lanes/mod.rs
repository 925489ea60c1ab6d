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
//! Each lane is filed under a [`Class`], so that no event has to look at lanes that it does not concern.

mod backlog;
mod class;
mod index;
mod lane;
mod naming;
mod set;
mod setback;

pub use backlog::{Backlog, RUN_BYTES};
pub use class::{Class, Classes, RANK_GAP, Rules, Timeline};
pub use lane::{Kind, LANE_BYTES, Lane, Stored};
pub use naming::{LaneId, LaneMap, Naming, key_of};
pub use set::Lanes;
pub use setback::{Cause, History, Setback, Trouble, Wait, Wake};
