//! Opens connections to `host:port`, with the same rules for consumers, brokers and HBase gateways.
//!
//! - The name is resolved for every new connection, and periodically while a connection is in use.
//! - A new connection goes to the address with the fewest connections. An address that failed recently is tried last.
//! - Between calls, the owner of a connection asks its [`Lease`] whether to replace it: because the address left the name, because
//!   another address has fewer connections, or because it is old, which lets a load balancer choose again.
//!
//! Nothing runs while the connections are idle.

mod dialer;
mod options;
mod targets;

pub use dialer::{Dialer, Lease};
pub use options::{DialOptions, Resolver, SystemResolver};
