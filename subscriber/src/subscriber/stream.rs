//! Serves one stream: reads its pushes, and sends the results as they come.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::client::{Deadline, FrameReader, FrameStream, FrameWriter};
use tokio::sync::Notify;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::consumer::Consumer;
use super::frames::BrokerFrame;
use super::pushes::{Pushes, SLOW};

const MAX_FRAME_BYTES: usize = 32 << 20;
const MISSED_HEARTBEATS: u32 = 5;
/// Without heartbeats, a broker is taken for dead after twice the longest call timeout.
const MAX_SILENCE: Duration = Duration::from_secs(2 * 3600);

/// Who opened the stream.
#[derive(Debug)]
pub(super) enum Role {
    Attached {
        heartbeat: Duration,
        /// The jobs that the registration named, or `None` if the broker does not know the worker protocol.
        registered: Option<Vec<i64>>,
    },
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
    let (heartbeat, silence, registered) = match role {
        Role::Attached { heartbeat, registered } => (heartbeat, heartbeat * MISSED_HEARTBEATS, registered),
        Role::Listening => (Duration::MAX, MAX_SILENCE, None),
    };
    let ((mut reader, mut writer), is_worker) = (stream.split(), registered.is_some());
    let served = Served { pushes: Pushes::new(consumer, registered), pushed: Notify::new() };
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
        never = served.sweep(), if is_worker => never,
        never = leaving => never,
    };
    ended.err().unwrap_or_else(|| io::Error::other("the connection was closed"))
}

struct Served {
    pushes: Arc<Pushes>,
    pushed: Notify,
}

impl Served {
    async fn read(&self, reader: &mut FrameReader, silence: Duration, on_owners: impl Fn(Vec<String>)) -> io::Result<()> {
        while let Some(bytes) = reader.read(MAX_FRAME_BYTES, silence).await? {
            let BrokerFrame { pushes, cancelled, moved, owners, error } =
                BrokerFrame::read(&bytes).map_err(|error| io::Error::other(format!("invalid frame: {error}")))?;
            // A retry may be in the same frame as the end of the push that it repeats.
            self.pushes.update(&cancelled, &moved);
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
            let frames = self.pushes.outbox.take();
            if is_due || !frames.is_empty() {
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
        self.pushes.lose();
    }
}
