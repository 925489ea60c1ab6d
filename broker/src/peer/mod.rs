//! Routing, and the calls between brokers.
//!
//! Every call is a [`Method`](hqueue_protocol::rpc::Method) with an `owner:` name. A new one that clients do not need is a
//! [`Question`](json_call::Question), and is declared in [`calls`].

pub mod calls;
mod client;
mod evidence;
pub mod job_calls;
mod json_call;
mod registration_args;
mod routing;

pub use self::client::{Peer, PeerError};
pub use self::evidence::OtherOwners;
pub use self::json_call::{JsonArgs, JsonCall, ask, ask_all, ask_all_within, ask_each};
pub use self::registration_args::RegistrationArgs;
pub use self::routing::{Access, CLAIM_TIMEOUT, Origin, Route, Router, SETTLE_TIMEOUT, not_owner};
