//! The address that a broker tells others.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use tokio::net::UdpSocket;

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// No address can be told.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdvertiseError {
    #[error("invalid advertised address {0:?}: expected host:port")]
    Invalid(String),
    #[error("the broker listens on {0} and found no address that others can reach: set --advertise")]
    Unknown(SocketAddr),
    #[error("{0}")]
    Taken(String),
}

pub fn check_advertised(address: &str) -> Result<(), AdvertiseError> {
    let valid = address.rsplit_once(':').is_some_and(|(host, port)| {
        !host.is_empty() && !host.contains(char::is_whitespace) && port.parse::<u16>().is_ok_and(|port| port > 0)
    });
    if valid { Ok(()) } else { Err(AdvertiseError::Invalid(address.to_owned())) }
}

/// The given address, or else the one that the broker listens on. A wildcard is replaced with the address by which this machine reaches
/// ZooKeeper or PostgreSQL, or on a standalone broker with that of its host name.
pub async fn advertised(given: Option<&str>, servers: Option<Vec<String>>, bound: SocketAddr) -> Result<String, AdvertiseError> {
    let mut port = bound.port();
    if let Some(address) = given {
        let Some(wildcard) = address.parse::<SocketAddr>().ok().filter(|given| given.ip().to_canonical().is_unspecified()) else {
            warn_if_unreachable(address).await;
            return Ok(address.to_owned());
        };
        tracing::warn!("{} cannot be dialed, so this machine's address is advertised instead", wildcard.ip());
        port = wildcard.port();
    }
    let Some(servers) = servers else { return Ok(SocketAddr::new(host_address(bound.ip()).await, port).to_string()) };
    let ip = if bound.ip().is_unspecified() {
        own_address_towards(&servers).await.ok_or(AdvertiseError::Unknown(bound))?
    } else {
        bound.ip()
    };
    if ip.is_loopback() {
        tracing::warn!("{ip} is advertised: brokers and clients on other machines cannot reach it");
    }
    Ok(SocketAddr::new(ip, port).to_string())
}

/// An address of this machine that a socket bound to `bound` accepts.
async fn host_address(bound: IpAddr) -> IpAddr {
    if !bound.is_unspecified() {
        return bound;
    }
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let found = tokio::time::timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host((host.as_str(), 0))).await;
    let is_ours = |address: &SocketAddr| {
        address.is_ipv4() == bound.is_ipv4() && !address.ip().is_unspecified() && std::net::UdpSocket::bind(address).is_ok()
    };
    let loopback = if bound.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() };
    found.into_iter().flatten().flatten().find(is_ours).map_or(loopback, |address| address.ip())
}

async fn warn_if_unreachable(address: &str) {
    match tokio::net::lookup_host(address).await {
        Ok(mut found) => {
            if let Some(ip) = found.next().map(|a| a.ip()).filter(|ip| ip.is_loopback() || ip.is_unspecified()) {
                tracing::warn!(address, "{ip} is advertised: brokers and clients on other machines cannot reach it");
            }
        }
        Err(error) => tracing::warn!(address, "the advertised address cannot be resolved here: {error}"),
    }
}

/// Nothing is sent: the system only says which way it would go.
async fn own_address_towards(servers: &[String]) -> Option<IpAddr> {
    for host in servers {
        for any in ["0.0.0.0:0", "[::]:0"] {
            let Ok(socket) = UdpSocket::bind(any).await else { continue };
            if socket.connect(host).await.is_ok() {
                return socket.local_addr().ok().map(|address| address.ip());
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_wildcard_becomes_an_address_of_this_machine() {
        let address = host_address(Ipv4Addr::UNSPECIFIED.into()).await;
        assert!(!address.is_unspecified() && std::net::UdpSocket::bind((address, 0)).is_ok(), "{address}");
    }
}
