//! A consumer of any kind, with a pool of threads and a handler that takes time.

use std::sync::Arc;
use std::sync::atomic::Ordering::Release;
use std::time::Duration;

use hqueue_coordination::BoxFuture;
use hqueue_metadata::SubscriptionConfig;
use hqueue_protocol::stored::StoredSlice;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, timeout};

use super::workload::{Figures, Message, Pool, Workload};
use crate::subscription::outcome::{Outcome, UnclearFailure};
use crate::subscription::transport::{Connector, EndpointKind, EndpointSpec, Outgoing, PingError, Transport, Transports};
use crate::time::Moment;

#[derive(Clone, Debug)]
pub struct Receiver {
    workload: Workload,
    threads: Arc<Semaphore>,
    /// This instance answers no call.
    is_stuck: bool,
    began: Instant,
    pub figures: Arc<Mutex<Figures>>,
}

impl Receiver {
    pub fn new(workload: Workload) -> Self {
        let threads = Arc::new(Semaphore::new(workload.threads));
        Self { workload, threads, is_stuck: false, began: Instant::now(), figures: Arc::default() }
    }

    pub fn now_ms(&self) -> u64 {
        self.began.elapsed().as_millis().try_into().unwrap()
    }

    /// Returns false if it refuses the request.
    async fn handle(self, messages: Vec<Message>) -> bool {
        let Workload { pool, call_ms, message_us, jitter_percent, busy_ms, slowdown, .. } = self.workload;
        if self.is_stuck || messages.contains(&Message::Hanging) {
            return std::future::pending().await;
        }
        if (busy_ms.0..busy_ms.1).contains(&self.now_ms()) || fastrand::u32(..100) < self.workload.refused_percent {
            return false;
        }
        let _thread = match pool {
            Pool::PerConnection => None,
            Pool::Refusing if self.threads.available_permits() == 0 => return false,
            Pool::Refusing | Pool::Queueing => self.threads.acquire().await.ok(),
        };
        let mut time = Duration::from_micros(call_ms * 1000 + message_us * messages.len() as u64);
        if self.now_ms() >= slowdown.0 {
            time *= slowdown.1;
        }
        if messages.contains(&Message::Slow) {
            time += Duration::from_millis(self.workload.odd_ms);
        }
        sleep(time * fastrand::u32(100 - jitter_percent..=100 + jitter_percent) / 100).await;
        true
    }
}

impl Transports for Receiver {
    fn connector(&self, spec: &EndpointSpec, _: &SubscriptionConfig, _: &str, _: &str) -> Arc<dyn Connector> {
        Arc::new(Self { is_stuck: spec.address != "0", ..self.clone() })
    }
}

impl Connector for Receiver {
    fn transport(self: Arc<Self>) -> Box<dyn Transport> {
        Box::new(Socket { receiver: self, thread: None, was_served: false })
    }

    fn kind(&self) -> EndpointKind {
        self.workload.kind.clone()
    }
}

#[derive(Debug)]
struct Socket {
    receiver: Arc<Receiver>,
    thread: Option<OwnedSemaphorePermit>,
    was_served: bool,
}

impl Socket {
    fn is_http(&self) -> bool {
        matches!(self.receiver.kind(), EndpointKind::Webhook)
    }

    async fn round_trip(&mut self) {
        if self.receiver.workload.pool == Pool::PerConnection && self.thread.is_none() {
            self.thread = Arc::clone(&self.receiver.threads).acquire_owned().await.ok();
        }
        sleep(Duration::from_millis(self.receiver.workload.round_trip_ms)).await;
    }

    async fn request(&mut self, messages: &[Message]) -> Result<(), Outcome> {
        let receiver = Arc::clone(&self.receiver);
        let sent_ms = receiver.now_ms();
        let answer = timeout(Duration::from_millis(receiver.workload.timeout_ms), async {
            self.round_trip().await;
            // The handler continues after a timeout.
            tokio::spawn(Receiver::clone(&receiver).handle(messages.to_vec())).await.unwrap()
        });
        let answer = answer.await;
        self.was_served = answer.is_ok();
        let mut figures = receiver.figures.lock();
        figures.requests += 1;
        match answer {
            Ok(true) => {
                figures.accept(messages, receiver.now_ms());
                Ok(())
            }
            Ok(false) => {
                figures.refusals += 1;
                Err(Outcome::BUSY)
            }
            Err(_) => {
                figures.timeouts += 1;
                figures.timed_out_sent_ms.push(sent_ms);
                self.thread = None;
                let may_be_too_large = !receiver.workload.is_raw;
                let doubt = UnclearFailure { has_timed_out: true, may_be_too_large, can_ping: !self.is_http() };
                Err(Outcome::Doubtful { reason: "timeout".to_owned(), doubt })
            }
        }
    }
}

impl Transport for Socket {
    fn send<'a>(&'a mut self, call: &'a Outgoing<'a>) -> BoxFuture<'a, Outcome> {
        Box::pin(async move {
            let slices = call.bodies.upgrade().unwrap().slices.to_vec();
            let stored = slices.iter().flat_map(StoredSlice::messages);
            let messages: Vec<_> = stored.map(|message| Message::decode(message.unwrap().value)).collect();
            call.may_free.store(true, Release);
            if !self.receiver.workload.is_raw {
                return self.request(&messages).await.err().unwrap_or(Outcome::Consumed(call.messages));
            }
            let mut consumed = 0;
            for message in messages {
                call.exchange.lock().single_began = Some(Moment::now());
                if let Err(outcome) = self.request(&[message]).await {
                    return outcome;
                }
                consumed += 1;
                call.acknowledged.store(consumed, Release);
                if !(call.may_continue)() || call.bodies.strong_count() == 0 {
                    break;
                }
            }
            Outcome::Consumed(consumed)
        })
    }

    fn ping(&mut self) -> BoxFuture<'_, Result<bool, PingError>> {
        Box::pin(async move {
            if !self.is_http() {
                self.round_trip().await;
                self.was_served = true;
            }
            Ok(!self.is_http())
        })
    }

    fn is_connected(&mut self) -> bool {
        self.was_served || !matches!(self.receiver.kind(), EndpointKind::Server)
    }

    fn is_unproven(&self) -> bool {
        self.is_http() && !self.was_served
    }

    fn make_room(&mut self) {
        self.thread = None;
        self.was_served = false;
    }
}
