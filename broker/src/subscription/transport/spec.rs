//! The description of an endpoint.

use hqueue_metadata::{Connections, ProtocolChoice, TransportChoice};

use crate::webhook::WebhookTarget;

/// How an endpoint wants to be called. `Auto` and `None` defer to the subscription's options.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EndpointSpec {
    /// `[tls://]host:port`, `attached://consumer`, or a redacted URL.
    pub address: String,
    /// The registration id, or 0 for a fixed endpoint.
    pub registration: i64,
    pub transport: TransportChoice,
    pub protocol: ProtocolChoice,
    pub connections: Option<Connections>,
    pub reach: Reach,
}

/// How to connect to an endpoint. Its connector then says what kind of consumer is there.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    /// Calls of `consumeMessages`.
    Calls,
    /// A stream that the broker opens.
    Stream,
    /// A stream that the consumer has opened.
    Attached,
    Webhook(Box<WebhookTarget>),
}

/// The partitions that an endpoint accepts, sorted. `None` means all.
pub type Takes = Option<Vec<i16>>;

impl EndpointSpec {
    /// An endpoint listed in the subscription itself.
    #[must_use]
    pub fn fixed(address: String) -> Self {
        Self {
            address,
            registration: 0,
            transport: TransportChoice::Auto,
            protocol: ProtocolChoice::Auto,
            connections: None,
            reach: Reach::Calls,
        }
    }

    #[must_use]
    pub fn attached(consumer: &str, registration: i64) -> Self {
        Self { registration, reach: Reach::Attached, ..Self::fixed(format!("attached://{consumer}")) }
    }

    #[must_use]
    pub fn webhook(target: WebhookTarget) -> Self {
        let fixed = Self::fixed(target.displayed.clone());
        Self { reach: Reach::Webhook(Box::new(target)), ..fixed }
    }
}
