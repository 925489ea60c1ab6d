//! A proxy that delays chosen calls to HBase.

use std::io;

use hqueue_hbase::gateway::GatewayOptions;
use hqueue_hbase::store::HBaseOptions;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

#[derive(Clone, Copy, Default)]
struct State {
    is_reached: bool,
    is_open: bool,
}

/// Holds the calls that contain a text until it is opened.
pub(crate) struct Gate {
    /// For a store whose calls go through the gate.
    pub(crate) options: HBaseOptions,
    state: watch::Sender<State>,
    _listener: JoinSet<()>,
}

impl Gate {
    pub(crate) async fn new(options: &HBaseOptions, text: &'static str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let gateway = GatewayOptions::new(vec![listener.local_addr().unwrap().to_string()]);
        let state = watch::Sender::new(State::default());
        let (target, shared, mut task) = (options.gateway.addresses[0].clone(), state.clone(), JoinSet::new());
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                connections.spawn(forward(client, target.clone(), text, shared.clone()));
            }
        });
        Self { options: HBaseOptions { gateway, ..options.clone() }, state, _listener: task }
    }

    /// Runs `slow` until one of its calls is held, then all of `meanwhile`, then the rest of `slow`.
    pub(crate) async fn interleave<A, B>(&self, slow: impl Future<Output = A>, meanwhile: impl Future<Output = B>) -> (A, B) {
        let mut slow = Box::pin(slow);
        tokio::select! {
            _ = &mut slow => panic!("no call was held"),
            () = self.reached() => {}
        }
        let result = meanwhile.await;
        self.open();
        (slow.await, result)
    }

    pub(crate) async fn reached(&self) {
        let mut state = self.state.subscribe();
        let reached = tokio::time::timeout(self.options.write_patience, state.wait_for(|state| state.is_reached)).await;
        assert!(reached.is_ok(), "no call was held");
    }

    pub(crate) fn open(&self) {
        self.state.send_modify(|state| state.is_open = true);
    }
}

async fn forward(client: TcpStream, target: String, text: &'static str, state: watch::Sender<State>) -> io::Result<()> {
    let (mut from_client, mut to_client) = client.into_split();
    let (mut from_server, mut to_server) = TcpStream::connect(target).await?.into_split();
    let calls = async {
        let (mut received, mut sent) = (Vec::<u8>::with_capacity(1 << 16), 0);
        while from_client.read_buf(&mut received).await? > 0 {
            if received.windows(text.len()).any(|window| window == text.as_bytes()) {
                state.send_modify(|state| state.is_reached = true);
                drop(state.subscribe().wait_for(|state| state.is_open).await);
            }
            to_server.write_all(&received[sent..]).await?;
            sent = received.len();
        }
        io::Result::Ok(())
    };
    tokio::select! {
        result = calls => result,
        result = tokio::io::copy(&mut from_server, &mut to_client) => result.map(drop),
    }
}
