//! Connections in memory that delay, stall and break as TCP does.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering::Relaxed};

use futures_util::future::BoxFuture;
use hqueue_protocol::dial::{DialOptions, Network};
use hqueue_protocol::tls::Stream;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf, duplex, split};
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::host::{Host, millis};

const SOCKET_BUFFER: usize = 64 << 10;

type Arrival = (Stream, SocketAddr);
type Listener = (Arc<Host>, mpsc::Sender<Arrival>);

/// Connects the hosts.
#[derive(Debug, Default)]
pub struct Switch {
    listeners: Mutex<BTreeMap<SocketAddr, Listener>>,
    last_port: AtomicU16,
}

impl Switch {
    pub fn listen(&self, host: &Arc<Host>, address: SocketAddr) -> mpsc::Receiver<Arrival> {
        let (arrivals, accepted) = mpsc::channel(1024);
        self.listeners.lock().insert(address, (Arc::clone(host), arrivals));
        accepted
    }

    /// The options with which `host` dials the others.
    pub fn dial(self: &Arc<Self>, host: &Arc<Host>) -> DialOptions {
        DialOptions {
            network: Some(Arc::new(Interface { switch: Arc::clone(self), host: Arc::clone(host) })),
            ..DialOptions::default()
        }
    }
}

#[derive(Debug)]
struct Interface {
    switch: Arc<Switch>,
    host: Arc<Host>,
}

impl Network for Interface {
    fn connect(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Stream>> {
        Box::pin(async move {
            let (client, refused) = (Arc::clone(&self.host), io::ErrorKind::ConnectionRefused);
            let (server, arrivals) = self.switch.listeners.lock().get(&address).cloned().ok_or(refused)?;
            travel(&client, &server).await;
            client.alive().await;
            if server.crashed.is_cancelled() {
                return Err(refused.into());
            }
            let local = SocketAddr::new(client.ip, self.switch.last_port.fetch_add(1, Relaxed));
            let ((near, near_wire), (far, far_wire)) = (duplex(SOCKET_BUFFER), duplex(SOCKET_BUFFER));
            arrivals.try_send((Stream::in_memory(far, address), local)).map_err(|_| refused)?;
            tokio::spawn(connection(client, near_wire, server, far_wire));
            Ok(Stream::in_memory(near, local))
        })
    }
}

async fn connection(client: Arc<Host>, near: DuplexStream, server: Arc<Host>, far: DuplexStream) {
    let ((from_client, to_client), (from_server, to_server)) = (split(near), split(far));
    let both = async {
        tokio::try_join!(carry(&client, from_client, &server, to_server), carry(&server, from_server, &client, to_client))
    };
    tokio::select! {
        biased;
        () = client.connection().cancelled_owned() => {}
        () = server.connection().cancelled_owned() => {}
        _ = both => {}
    }
}

async fn carry(
    sender: &Host,
    mut from: ReadHalf<DuplexStream>,
    receiver: &Host,
    mut to: WriteHalf<DuplexStream>,
) -> io::Result<()> {
    let mut bytes = vec![0; SOCKET_BUFFER];
    loop {
        let length = from.read(&mut bytes).await?;
        travel(sender, receiver).await;
        if length == 0 {
            return to.shutdown().await;
        }
        to.write_all(&bytes[..length]).await?;
    }
}

async fn travel(sender: &Host, receiver: &Host) {
    sleep(millis(1..5)).await;
    sender.sending.passed().await;
    receiver.receiving.passed().await;
}
