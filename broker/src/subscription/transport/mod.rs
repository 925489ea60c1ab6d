//! The ways of getting a batch to a consumer. A transport knows nothing about retries or health.
//!
//! In the default webhook format, a call is one POST per message. If one fails, the messages before it are acknowledged, and the
//! failure applies to the rest.
//!
//! On an SDK consumer's stream, each push in flight counts as a connection of its own. A `Link` puts the pushes into frames and
//! matches the results.

mod attached;
mod bodies;
mod contract;
mod forward;
mod frames;
mod job;
mod link;
mod named;
mod network;
mod reported;
mod results;
mod spec;
mod stream;
mod thrift;
mod turnover;
mod webhook;
mod worker;

pub use attached::{AttachedConsumers, ConsumerName};
pub use bodies::Bodies;
#[cfg(test)]
pub use contract::PingError;
pub use contract::{Connector, EndpointKind, Outgoing, TestResponse, Transport, Transports};
pub use forward::{NotForwarded, WebhookForwarder};
pub use frames::{NamedJob, SkippedJob};
pub use job::{Job, Report};
pub use link::{Ending, Link, Lost, STREAM_TIMER_STEP};
pub use network::Network;
pub use spec::{EndpointSpec, Reach, Takes};
#[cfg(test)]
pub use thrift::outcome_of;
pub use worker::Worker;
