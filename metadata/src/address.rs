//! Endpoint addresses and the `address` node of a registration.

use std::net::Ipv6Addr;

use hqueue_protocol::dial::split_tls;
use hqueue_protocol::generated::TRegistration;
use hqueue_protocol::text::bracket_hint;
use serde::{Deserialize, Serialize};

use crate::record::{Record, from_json, text};
use crate::{Connections, ProtocolChoice, SubscriptionConfig, TransportChoice};

/// The most connections that an endpoint can ask for.
pub const MAX_CONNECTIONS: u16 = 256;

/// Whether `text` is `host:port` with a port from 1 to 65535. An IPv6 address must be in brackets.
#[must_use]
pub fn is_address(text: &str) -> bool {
    text.rsplit_once(':').is_some_and(|(host, port)| {
        let is_name = |name: &str| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || ".-_".contains(c));
        let is_host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
            Some(v6) => {
                let (ip, zone) = v6.split_once('%').unwrap_or((v6, "0"));
                ip.parse::<Ipv6Addr>().is_ok() && is_name(zone)
            }
            None => is_name(host),
        };
        is_host && port.bytes().all(|b| b.is_ascii_digit()) && port.parse::<u16>().is_ok_and(|port| port > 0)
    })
}

/// Validates an address given to a broker. Brackets around an IPv6 address are optional here, because clients in other languages
/// often just join the host and port of their socket.
pub fn check_address(address: &str) -> Result<(), String> {
    let bracketed = || address.rsplit_once(':').is_some_and(|(host, port)| is_address(&format!("[{host}]:{port}")));
    if is_address(address) || bracketed() {
        Ok(())
    } else {
        Err(format!("invalid address {address:?}: expected host:port{}", bracket_hint(address)))
    }
}

/// Validates the address of a subscriber's Thrift server: `host:port` or `tls://host:port`.
pub fn check_endpoint(address: &str) -> Result<(), String> {
    if address.contains(['@', '?']) {
        // Probably a webhook's URL, whose credentials must not be repeated.
        return Err("invalid address: expected host:port or tls://host:port, not a URL".to_owned());
    }
    check_address(split_tls(address).1)
        .map_err(|_| format!("invalid address {address:?}: expected host:port or tls://host:port{}", bracket_hint(address)))
}

/// The payload of an `address` node: JSON, or plain `[tls://]host:port`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndpointRecord {
    pub address: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transport: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub protocol: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connections: Option<Connections>,
    /// Decoding adds `tls://` to the address if this is set.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tls: bool,
    /// The id that `unsubscribe` takes. A hand-written registration has none, and is identified by its session.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub registration: Option<i64>,
    /// The endpoint serves `openStream`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stream: bool,
    /// The id of a consumer that is attached to the broker that wrote the node. Its address is never dialed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attached: Option<String>,
    /// `connections` is an SDK's default, which a number in the subscription's options overrides.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub connections_is_default: bool,
}

impl EndpointRecord {
    /// Validates the endpoint of a `subscribe` request, which is given the registration `id`. `attached` is the consumer's id, for `attach`.
    pub fn from_registration(request: &TRegistration, id: i64, attached: Option<&str>) -> Result<Self, String> {
        let connections = request.connections.as_deref().filter(|text| !text.is_empty()).map(str::parse::<Connections>);
        Self {
            address: request.address.clone().unwrap_or_default(),
            transport: request.transport.clone(),
            protocol: request.protocol.clone(),
            connections: connections.transpose().map_err(|error| error.to_string())?,
            tls: false,
            registration: Some(id),
            stream: attached.is_none() && request.accepts_stream == Some(true),
            attached: attached.map(str::to_owned),
            connections_is_default: request.connections_is_default == Some(true),
        }
        .validated()
    }

    /// The transport and protocol that the endpoint asks for. Never fails for a decoded record.
    pub fn dialect(&self) -> Result<(TransportChoice, ProtocolChoice), String> {
        let mut options = SubscriptionConfig::default();
        for (name, value) in [("transport", &self.transport), ("protocol", &self.protocol)] {
            value.iter().try_for_each(|value| options.set(name, value)).map_err(|error| error.to_string())?;
        }
        Ok((options.transport, options.protocol))
    }

    /// The endpoint's connections in a subscription with these options. `None` leaves them to the subscription.
    #[must_use]
    pub fn connections(&self, options: &SubscriptionConfig) -> Option<Connections> {
        let of_operator = options.connections.filter(|set| self.connections_is_default && *set != Connections::Auto);
        of_operator.or(self.connections)
    }

    fn validated(mut self) -> Result<Self, String> {
        self.address = self.address.trim().to_owned();
        check_endpoint(&self.address)?;
        self.dialect()?;
        if self.attached.as_deref().is_some_and(|consumer| !is_consumer_id(consumer)) {
            return Err("invalid consumer id: expected 1 to 128 of the characters A-Z a-z 0-9 _ . -".to_owned());
        }
        if self.tls {
            self.address = format!("tls://{}", split_tls(&self.address).1);
        }
        Ok(self)
    }
}

fn is_consumer_id(text: &str) -> bool {
    (1..=128).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"_.-".contains(&b))
}

impl Record for EndpointRecord {
    fn from_payload(payload: &[u8]) -> Result<Self, String> {
        let record = text(payload).and_then(|text| match text.starts_with('{') {
            true => from_json(payload),
            false => Ok(Self { address: text.trim_matches(['"', '\'']).to_owned(), ..Self::default() }),
        });
        record.map_err(|reason| format!("the address cannot be read: {reason}"))?.validated()
    }
}
