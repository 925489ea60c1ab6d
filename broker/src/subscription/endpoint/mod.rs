//! Sends the batches of ready partitions to a subscription's endpoints. It knows a partition only as a [`Source`].
//!
//! `policy` turns the kind of an endpoint into its rules for flow and health, which the scheduler, the sender and the judge follow.
//!
//! `EndpointGroup` routes partitions by the health of the endpoints. While calls fail, `inquiry` asks the queue's other owners
//! when the endpoint last succeeded and how many messages they have counted attempts against, so that the rules for failures hold
//! for the whole cluster.
//!
//! A consumer that attaches with a `workerID` runs jobs. Under key ordering or none, all such consumers take from one ready queue
//! (`sharing`), and a `Supervisor` follows each push for as long as the consumer holds it. A new owner holds the partition back
//! briefly (`worker::takeover`), and turns the jobs that consumers name into calls in flight (`adoption`).
//!
//! A message that may be crashing its consumer runs in `quarantine`, and only a crash there counts as its attempt. Its last attempt
//! also keeps all other messages away (`reservations`).

mod adoption;
mod batch;
mod blocked_write;
mod caller;
mod conclusion;
mod connections;
mod context;
mod crew;
mod dispatcher;
mod failed_ping;
mod flight;
mod group;
mod inquiry;
mod lost_push;
mod pause;
mod policy;
mod preparation;
mod quarantine;
mod ready;
mod reservations;
mod routes;
mod scheduler;
mod sender;
mod server;
mod set;
mod shares;
mod sharing;
mod source;
mod spread;
mod stream_task;
mod supervisor;
mod worker_reports;

pub use batch::Batch;
#[cfg(test)]
pub use conclusion::ADDS_AN_ATTEMPT;
pub use context::{SenderContext, Settings};
pub use dispatcher::Dispatcher;
pub use group::EndpointGroup;
pub use inquiry::{Inquiry, Owners};
#[cfg(test)]
pub use lost_push::TRUSTS_NAMES;
pub use reservations::Reservations;
pub use server::Endpoint;
pub use set::EndpointSet;
#[cfg(test)]
pub use sharing::{IGNORES_TASKS, IGNORES_WORKERS};
pub use source::{NoBatch, Slot, Source};
#[cfg(test)]
pub use supervisor::JOB_WAKEUPS;
pub use worker_reports::WorkerReports;
