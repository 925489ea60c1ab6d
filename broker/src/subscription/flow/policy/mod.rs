//! One flow policy for each kind of endpoint.

mod contract;
mod server;
mod stream;
mod webhook;

pub use contract::FlowPolicy;
pub use server::ServerPolicy;
pub use stream::{Slots, StreamPolicy};
pub use webhook::WebhookPolicy;
