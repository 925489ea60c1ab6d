//! Serves one stream: reads its pushes, and sends the results as they come.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hqueue_protocol::client::{Deadline, FrameReader, FrameStream, FrameWriter};
use tokio::sync::Notify;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::consumer::{Consumer, log_skipped};
use super::frames::BrokerFrame;
use super::orphans::Registered;
use super::pushes::{Pushes, SLOW};
use super::worker::Worker;

const MAX_FRAME_BYTES: usize = 32 << 20;
const MISSED_HEARTBEATS: u32 = 5;
/// Without heartbeats, a broker is taken for dead after twice the longest call timeout.
const MAX_SILENCE: Duration = Duration::from_secs(2 * 3600);

/// Who opened the stream.
#[derive(Debug)]
pub(super) enum Role {
    Attached { heartbeat: Duration, worker: Worker, registered: Registered },
    Listening,
}

/// Returns when the stream has ended, with the reason. `leave` starts a graceful end.
pub(super) async fn serve(
    stream: FrameStream,
    consumer: &Arc<Consumer>,
    role: Role,
    leave: &CancellationToken,
    on_owners: impl Fn(Vec<String>),
) -> io::Error {
    let is_attached = matches!(role, Role::Attached { .. });
    let (heartbeat, silence, pushes) = match role {
        Role::Attached { heartbeat, worker, registered } => {
            (heartbeat, heartbeat * MISSED_HEARTBEATS, Pushes::of_worker(consumer, worker, registered))
        }
        Role::Listening => (Duration::MAX, MAX_SILENCE, Pushes::of_listener(consumer)),
    };
    let (mut reader, mut writer) = stream.split();
    let mut served = Served { pushes, pushed: Notify::new(), has_sent_detach: AtomicBool::new(false), is_detached: false };
    let leaving = async {
        leave.cancelled().await;
        if is_attached {
            served.pushes.outbox.send(|frames| frames.detach = true);
        } else {
            served.pushes.close();
        }
        std::future::pending().await
    };
    let ended = tokio::select! {
        biased;
        ended = served.read(&mut reader, silence, on_owners) => ended,
        ended = served.write(&mut writer, heartbeat) => ended,
        never = served.sweep(), if is_attached => never,
        never = leaving => never,
    };
    served.is_detached = ended.is_ok() && served.has_sent_detach.load(Ordering::Relaxed);
    ended.err().unwrap_or_else(|| io::Error::other("the connection was closed"))
}

struct Served {
    pushes: Arc<Pushes>,
    pushed: Notify,
    has_sent_detach: AtomicBool,
    /// Whether the broker has closed the stream without an error after the detach.
    is_detached: bool,
}

impl Served {
    async fn read(&self, reader: &mut FrameReader, silence: Duration, on_owners: impl Fn(Vec<String>)) -> io::Result<()> {
        while let Some(bytes) = self.next_frame(reader, silence).await? {
            let BrokerFrame { pushes, cancelled, moved, skipped, owners, error } =
                BrokerFrame::read(&bytes).map_err(|error| io::Error::other(format!("invalid frame: {error}")))?;
            // A retry may be in the same frame as the end of the push that it repeats.
            self.pushes.update(&cancelled, &moved);
            skipped.into_iter().for_each(log_skipped);
            owners.into_iter().for_each(&on_owners);
            if let Some(error) = error {
                return Err(io::Error::other(error));
            }
            for push in pushes.into_iter().filter(|push| !cancelled.contains(&push.id) && !moved.contains(&push.id)) {
                self.pushes.start(push);
                self.pushed.notify_one();
            }
        }
        Ok(())
    }

    /// After a freeze, the timer can fire before the runtime has noticed the bytes that are waiting. A worker then waits once more.
    async fn next_frame(&self, reader: &mut FrameReader, silence: Duration) -> io::Result<Option<Bytes>> {
        let has_stalled = || self.pushes.worker.as_ref().is_some_and(|worker| !worker.lease.is_valid(Instant::now()));
        match reader.read(MAX_FRAME_BYTES, silence).await {
            Err(error) if error.kind() == io::ErrorKind::TimedOut && has_stalled() => reader.read(MAX_FRAME_BYTES, silence).await,
            read => read,
        }
    }

    /// One timer serves all pushes, and it runs only while some are new.
    async fn sweep(&self) -> io::Result<()> {
        loop {
            sleep(SLOW / 4).await;
            if !self.pushes.sweep() {
                self.pushed.notified().await;
            }
        }
    }

    async fn write(&self, writer: &mut FrameWriter, heartbeat: Duration) -> io::Result<()> {
        let mut deadline = Deadline::default();
        loop {
            let is_due = deadline.within(heartbeat, self.pushes.outbox.has_output.notified()).await.is_none();
            if !self.pushes.is_idle() {
                // Lets quick handlers finish, so that their results share a frame.
                writer.gather().await;
            }
            let is_last = self.pushes.is_drained();
            let mut frames = self.pushes.outbox.take();
            if is_due || !frames.is_empty() {
                self.pushes.worker.iter().for_each(|worker| worker.note_sent(&mut frames));
                if frames.detach {
                    self.has_sent_detach.store(true, Ordering::Relaxed);
                }
                for frame in frames.encode() {
                    writer.write(vec![frame], |_| false).await?;
                }
            }
            if is_last {
                return writer.shutdown().await;
            }
        }
    }
}

impl Drop for Served {
    fn drop(&mut self) {
        self.pushes.lose(self.is_detached);
    }
}
