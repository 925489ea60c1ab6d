//! A consumer that stays attached to every broker.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use hqueue_protocol::client::FrameStream;
use hqueue_protocol::dial::{DialOptions, Dialer};
use hqueue_protocol::generated::{TBrokerFrame, TConsumerFrame, TPush, TPushFailure, TPushResult, TRegistration};
use hqueue_protocol::rpc::{Attach, AttachArgs};
use thrift::protocol::{TBinaryInputProtocol, TBinaryOutputProtocol, TSerializable};
use tokio::time::{Instant, interval, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::simulation::cluster::{BROKERS, Cluster, address};
use crate::simulation::history::{Label, SharedHistory};
use crate::simulation::world::host::{Host, millis};

pub(super) const PATIENCE: Duration = Duration::from_secs(5);

/// Says how long a message takes, and whether it fails.
pub type Handler = Arc<dyn Fn(Label) -> (Duration, Option<TPushFailure>) + Send + Sync>;

/// A consumer of the subscriber `s`. It drops the pushes of a stream that breaks.
pub type Consumer = ConsumerWith<Handler>;

#[derive(Clone)]
pub struct ConsumerWith<H> {
    pub queue: &'static str,
    pub history: SharedHistory,
    pub handler: H,
}

impl Consumer {
    /// Runs until the handle is dropped.
    pub fn start(self, cluster: &Cluster, host: &Arc<Host>) -> AbortOnDropHandle<()> {
        let (dial, id) = (cluster.switch.dial(host), format!("consumer-{}", fastrand::u32(..)));
        AbortOnDropHandle::new(tokio::spawn(async move {
            join_all((0..BROKERS).map(|broker| self.stay_attached(broker, &dial, &id))).await;
        }))
    }

    async fn stay_attached(&self, broker: u8, dial: &DialOptions, id: &str) {
        let dialer = Dialer::new(address(broker).to_string(), dial.clone());
        loop {
            if let Ok(Some(stream)) = timeout(PATIENCE, self.attach(&dialer, id, registration(4))).await {
                self.serve(stream).await;
            }
            sleep(millis(100..700)).await;
        }
    }

    async fn serve(&self, stream: FrameStream) -> Option<()> {
        let ((mut reader, mut writer), mut running) = (stream.split(), FuturesUnordered::new());
        let (mut heartbeats, mut heard) = (interval(Duration::from_secs(1)), Instant::now());
        while heard.elapsed() < PATIENCE {
            let results = tokio::select! {
                frame = reader.read(usize::MAX, PATIENCE) => {
                    let frame: TBrokerFrame = decode(&frame.ok()??);
                    running.extend(frame.pushes.into_iter().flatten().map(|push| self.handle(push)));
                    heard = Instant::now();
                    continue;
                }
                Some(result) = running.next() => Some(vec![result]),
                _ = heartbeats.tick() => None,
            };
            writer.write(vec![encode(&TConsumerFrame::new(results, None, None, None, None)).into()], |_| true).await.ok()?;
        }
        None
    }

    async fn handle(&self, push: TPush) -> TPushResult {
        let (mut consumed, mut failure) = (0, None);
        for label in push.messages.as_deref().unwrap_or_default().iter().map(Label::of).collect::<Vec<_>>() {
            let (time, outcome) = (self.handler)(label);
            failure = self.run(label, time, outcome).await;
            if failure.is_some() {
                break;
            }
            consumed += 1;
        }
        TPushResult::new(push.push_i_d, consumed, failure, None, None, None, None, None)
    }
}

impl<H> ConsumerWith<H> {
    pub(super) async fn attach(&self, dialer: &Dialer, id: &str, registration: TRegistration) -> Option<FrameStream> {
        let mut stream = FrameStream::new(dialer.connect_stream(PATIENCE).await.ok()?.0, dialer.name().to_owned());
        if fastrand::bool() {
            stream = stream.open_channels().await.ok()?.0;
        }
        stream
            .call::<Attach>(&AttachArgs { queue_name: self.queue.into(), registration, consumer_id: id.to_owned() })
            .await
            .ok()?;
        Some(stream)
    }

    /// Spends the time on a message, and records that in the history.
    pub(super) async fn run(&self, label: Label, time: Duration, failure: Option<TPushFailure>) -> Option<i32> {
        self.history.lock().begun.entry(label).or_default().push(Instant::now());
        sleep(time).await;
        if failure.is_none() {
            self.history.lock().consumed.entry(label).or_insert_with(Instant::now);
        }
        failure.map(|failure| failure.0)
    }
}

pub fn registration(threads: u16) -> TRegistration {
    // Unlike the default value, an empty struct has no field set.
    let unset: TRegistration = decode(&[0]);
    let connections = threads.min(hqueue_metadata::MAX_CONNECTIONS);
    let slots = (threads > connections).then_some(threads.into());
    TRegistration { subscriber: Some("s".into()), connections: Some(connections.to_string()), slots, ..unset }
}

pub(super) fn decode<T: TSerializable>(bytes: &[u8]) -> T {
    T::read_from_in_protocol(&mut TBinaryInputProtocol::new(bytes, true)).unwrap()
}

pub(super) fn encode(frame: &TConsumerFrame) -> Vec<u8> {
    let mut bytes = Vec::new();
    frame.write_to_out_protocol(&mut TBinaryOutputProtocol::new(&mut bytes, true)).unwrap();
    bytes
}
