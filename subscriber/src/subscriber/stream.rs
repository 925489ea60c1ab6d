//! Serves one stream: starts a task for each push, and sends the results as they come.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use hqueue_protocol::client::{FrameReader, FrameStream, FrameWriter};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::consumer::Consumer;
use super::frames::{BrokerFrame, ConsumerFrame, Push};
use crate::consume_error::{BatchError, ConsumeError};

const MAX_FRAME_BYTES: usize = 32 << 20;
const MISSED_HEARTBEATS: u32 = 5;
/// Without heartbeats, a broker is taken for dead after twice the longest call timeout.
const MAX_SILENCE: Duration = Duration::from_secs(2 * 3600);

/// Who opened the stream.
#[derive(Clone, Copy, Debug)]
pub(super) enum Role {
    Attached { heartbeat: Duration },
    Listening,
}

#[derive(Debug, Default)]
struct Outbox {
    state: Mutex<State>,
    has_output: Notify,
}

#[derive(Debug, Default)]
struct State {
    frame: ConsumerFrame,
    /// The pushes that the broker waits for.
    running: HashMap<i64, Running>,
    /// A listening subscriber is stopping: new pushes are answered busy, and the stream ends after the last result.
    is_closing: bool,
}

#[derive(Debug)]
struct Running {
    abandoned: CancellationToken,
    bytes: Weak<usize>,
}

impl Running {
    fn abandon(self, consumer: &Consumer) {
        self.abandoned.cancel();
        consumer.overdue.add(self.bytes);
    }
}

/// Returns when the stream has ended, with the reason. `leave` starts a graceful end. Pushes that are still running then are abandoned.
pub(super) async fn serve(
    stream: FrameStream,
    consumer: &Arc<Consumer>,
    role: Role,
    leave: &CancellationToken,
    on_owners: impl Fn(Vec<String>),
) -> io::Error {
    let ((mut reader, mut writer), outbox) = (stream.split(), AbandonOnDrop(Arc::default(), consumer));
    let (outbox, (heartbeat, silence)) = match role {
        Role::Attached { heartbeat } => (&outbox.0, (heartbeat, heartbeat * MISSED_HEARTBEATS)),
        Role::Listening => (&outbox.0, (Duration::MAX, MAX_SILENCE)),
    };
    let leaving = async {
        leave.cancelled().await;
        match role {
            Role::Attached { .. } => outbox.state.lock().frame.detach = true,
            Role::Listening => outbox.state.lock().is_closing = true,
        }
        outbox.has_output.notify_one();
        std::future::pending().await
    };
    let ended = tokio::select! {
        biased;
        ended = outbox.read(&mut reader, consumer, silence, on_owners) => ended,
        ended = outbox.write(&mut writer, heartbeat) => ended,
        never = leaving => never,
    };
    ended.err().unwrap_or_else(|| io::Error::other("the connection was closed"))
}

impl Outbox {
    async fn read(
        self: &Arc<Self>,
        reader: &mut FrameReader,
        consumer: &Arc<Consumer>,
        silence: Duration,
        on_owners: impl Fn(Vec<String>),
    ) -> io::Result<()> {
        while let Some(bytes) = reader.read(MAX_FRAME_BYTES, silence).await? {
            let frame = BrokerFrame::read(&bytes).map_err(|error| io::Error::other(format!("invalid frame: {error}")))?;
            // A retry may be in the same frame as the end of the push that it repeats.
            frame.cancelled.iter().filter_map(|id| self.state.lock().running.remove(id)).for_each(|push| push.abandon(consumer));
            frame.pushes.into_iter().for_each(|push| self.start(consumer, push));
            frame.owners.into_iter().for_each(&on_owners);
            if let Some(error) = frame.error {
                return Err(io::Error::other(error));
            }
        }
        Ok(())
    }

    fn start(self: &Arc<Self>, consumer: &Arc<Consumer>, Push { id, mut delivery, order, messages, bytes }: Push) {
        let (abandoned, bytes) = (delivery.abandoned.clone(), Arc::new(bytes));
        let mut state = self.state.lock();
        state.running.insert(id, Running { abandoned: abandoned.clone(), bytes: Arc::downgrade(&bytes) });
        let is_closing = state.is_closing;
        drop(state);
        if messages.is_empty() {
            return self.finish(id, 0, &Ok(()));
        } else if is_closing {
            return self.finish(id, 0, &Err(ConsumeError::Busy.into()));
        } else if consumer.overdue.is_full() {
            let reason = "too many of its listeners are still running after the call timeout".to_owned();
            return self.finish(id, 0, &Err(ConsumeError::Unavailable(reason).into()));
        }
        delivery.stopping = Some(Arc::clone(&consumer.stopping));
        let (outbox, runner) = (Arc::clone(self), Arc::clone(consumer));
        consumer.spawn(async move {
            let result = delivery.scope(runner.consume(&messages, order, &abandoned)).await;
            outbox.finish(id, messages.len(), &result);
            drop(bytes);
        });
    }

    fn finish(&self, id: i64, messages: usize, result: &Result<(), BatchError>) {
        let mut state = self.state.lock();
        if state.running.remove(&id).is_some() {
            state.frame.add(id, messages, result);
            drop(state);
            self.has_output.notify_one();
        }
    }

    async fn write(&self, writer: &mut FrameWriter, heartbeat: Duration) -> io::Result<()> {
        loop {
            let is_due = timeout(heartbeat, self.has_output.notified()).await.is_err();
            if !self.state.lock().running.is_empty() {
                // Lets quick handlers finish, so that their results share a frame.
                tokio::task::yield_now().await;
            }
            let (frame, is_last) = {
                let mut state = self.state.lock();
                (std::mem::take(&mut state.frame), state.is_closing && state.running.is_empty())
            };
            if is_due || !frame.is_empty() {
                writer.write(vec![frame.encode()], |_| false).await?;
            }
            if is_last {
                return writer.shutdown().await;
            }
        }
    }
}

struct AbandonOnDrop<'a>(Arc<Outbox>, &'a Consumer);

impl Drop for AbandonOnDrop<'_> {
    fn drop(&mut self) {
        self.0.state.lock().running.drain().for_each(|(_, push)| push.abandon(self.1));
    }
}
