//! Cluster membership, partition assignment and ownership.
//!
//! ```text
//! Members     registers this broker and tracks the others
//! Trust       checks that a member's address leads to that member; `greetings` finds members of a copied cluster
//! OwnAddress  checks that the advertised address does not lead to another broker
//! Balancer    assigns partitions while this broker wins the Election; `spreading` plans, `grace` debounces membership changes
//!             `outages` leaves out brokers that cannot reach the store, `load` moves partitions off overloaded ones
//! Claims      creates the owner nodes of our partitions
//! BrokerMarks reserves message ids in a shared store
//! Ownership   the partitions of a queue that we own now; checked before every put, push and checkpoint
//! ```
//! A standalone broker owns every partition for as long as it runs.

mod balancer;
mod claims;
mod clock;
mod election;
mod grace;
mod greetings;
mod lease;
mod lines;
mod load;
mod marks;
mod members;
mod outages;
mod own_address;
mod ownership;
mod pace;
mod peers;
mod pool;
mod sessions;
mod spreading;
mod trust;
pub mod version;

use std::sync::Arc;

pub use self::sessions::SessionBook;
pub use balancer::Balancer;
pub use claims::{Claimed, Claims, release};
pub use clock::ClockKeeper;
pub use greetings::greet_members;
pub use lease::Lease;
pub use load::{Traffic, report_load};
pub use marks::BrokerMarks;
pub use members::{Members, hex};
pub use own_address::OwnAddress;
pub use ownership::{Ownership, Stay};
pub use pace::{Pace, retry_startup};
pub use peers::{Clients, Peers};
pub use trust::{Greet, Trust};

/// What a broker among others works with.
#[derive(Debug)]
pub struct Cluster {
    pub members: Arc<Members>,
    pub balancer: Arc<Balancer>,
    pub claims: Claims,
    pub peers: Peers,
    pub own_address: OwnAddress,
}

impl Cluster {
    /// Explains it if another broker has this one's name or address, or another cluster has replaced the metadata.
    pub fn conflict(&self) -> Option<String> {
        self.members.replaced.get().cloned().or_else(|| self.members.name_conflict()).or_else(|| self.own_address.conflict())
    }
}
