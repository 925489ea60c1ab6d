//! The address that a broker tells others.

use std::net::{IpAddr, SocketAddr};

use tokio::net::UdpSocket;

use crate::options::{Coordination, Options, ProcessOptions};

/// No address can be told.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdvertiseError {
    #[error("invalid advertised address {0:?}: expected host:port")]
    Invalid(String),
    #[error("the broker listens on {0} and found no address that others can reach: set --advertise")]
    Unknown(SocketAddr),
}

/// What was asked for; else where it listens, or where that is everywhere, the address by which it reaches ZooKeeper or PostgreSQL.
pub async fn advertised(options: &Options, process: &ProcessOptions, bound: SocketAddr) -> Result<String, AdvertiseError> {
    if let Some(address) = &options.advertise {
        let valid = address.rsplit_once(':').is_some_and(|(host, port)| {
            !host.is_empty() && !host.contains(char::is_whitespace) && port.parse::<u16>().is_ok_and(|port| port > 0)
        });
        if !valid {
            return Err(AdvertiseError::Invalid(address.clone()));
        }
        warn_if_unreachable(address).await;
        return Ok(address.clone());
    }
    let servers = match (&process.postgres, &options.coordination) {
        (Some(postgres), _) => postgres.url.addresses(),
        (None, Coordination::ZooKeeper(zookeeper)) => zookeeper.hosts.clone(),
        (None, Coordination::Embedded) => return Ok(bound.to_string()),
    };
    let ip = if bound.ip().is_unspecified() {
        own_address_towards(&servers).await.ok_or(AdvertiseError::Unknown(bound))?
    } else {
        bound.ip()
    };
    if ip.is_loopback() {
        tracing::warn!("{ip} is advertised: brokers and clients on other machines cannot reach it");
    }
    Ok(SocketAddr::new(ip, bound.port()).to_string())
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
