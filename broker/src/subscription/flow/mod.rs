//! Flow control: how much may be sent, how fast, and over how many connections.
//!
//! Each endpoint has one [`FlowPolicy`], which combines the rules that its kind needs:
//!
//! | Policy | Calls in flight under `auto` | A call that hangs |
//! |---|---|---|
//! | [`ServerPolicy`] | `search` and `overload`, up to the threads that probes find | is replaced once it is late (`lateness`) |
//! | [`StreamPolicy`] | `search` or `burst`, up to a worker's free slots | is replaced once it is late |
//! | [`WebhookPolicy`] | `search` and `overload`, as far as `queue_time` and `queue_depth` allow | is replaced after `overtaking` |
//!
//! If the consumer or the operator states a number of calls, that is the limit: nothing searches, and no call is replaced. Every policy
//! sizes its calls with `batch_size`. The other modules enforce the options and the broker's memory limit.
//!
//! A rule's header names the workload that gets worse without it. Unless it says otherwise, a name in parentheses there is a test in
//! `simulation::workloads`. A new rule needs such a workload too.

mod batch_size;
mod burst;
mod call;
mod connections;
mod lateness;
mod limits;
mod lookahead;
mod overload;
mod overtaking;
mod policy;
mod queue_depth;
mod queue_time;
mod ramp;
mod rate;
mod search;
mod tuning;
mod wallet;
mod window;

pub use crate::memory::{CacheAccount, DeliveryBudget, TransitPermit, TransitTurn};
pub use call::{CallEnd, Measured};
pub use connections::ConnectionAccount;
pub use limits::Limits;
pub use lookahead::{Lookahead, LookaheadShare};
pub use policy::{FlowPolicy, ServerPolicy, Slots, StreamPolicy, WebhookPolicy};
pub use ramp::Ramp;
pub use tuning::{FlowOptions, Load};
pub use wallet::{Amounts, Lender, Loan, Supply};
pub use window::{Room, Window};
