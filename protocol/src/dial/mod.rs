//! Opens connections to `host:port`, with the same rules for consumers, brokers and HBase gateways.
//!
//! - The name is resolved for every new connection, and periodically while a connection is in use.
//! - A new connection goes to the address with the fewest connections. An address that failed recently is tried last.
//! - Between calls, the owner of a connection asks its [`Lease`] whether to replace it: because the address left the name, because
//!   another address has fewer connections, or because it is old, which lets a load balancer choose again.
//! - An [`AllowList`] is checked against each resolved address as it is dialed, so a name that changes cannot bypass it.
//!
//! Nothing runs while the connections are idle.

mod allow;
mod dialer;
mod options;
mod public;
mod targets;
mod tunnel;

pub use crate::address::split_tls;
pub use allow::{AllowList, AllowRule, Denied};
pub use dialer::{Dialer, Lease};
pub use options::{DialOptions, Network, Resolver, SystemResolver};
pub use tunnel::{Tunnel, TunnelDown};
