//! Many streams on one connection, as described under "Sharing a connection" in `sdk/protocol.md`.
//!
//! One task owns the socket. It passes each frame to its channel, and writes the frames of all channels together. A channel with a large
//! frame waits until that is written, so a backlog cannot crowd out the others.

mod channel;
mod state;
#[cfg(test)]
mod tests;

use std::io;
use std::sync::{Arc, OnceLock, Weak};
use std::task::Waker;
use std::time::Duration;

use bytes::{Buf, Bytes};
use tokio::io::{AsyncWriteExt, WriteHalf};
use tokio::sync::mpsc;

use self::channel::InUse;
pub use self::channel::{Channel, Channels};
use self::state::{NUMBER_BYTES, Shared};
use super::frame_io::{self, SocketReader};
use crate::tls::Stream;

/// How many channels a client may have open on one connection.
pub(crate) const MAX_CHANNELS: u16 = 1024;
pub(crate) const MAX_CLIENT_FRAME: usize = 1 << 20;
const MAX_SERVER_FRAME: usize = 32 << 20;
const SILENCE_STEP: Duration = Duration::from_secs(1);
/// These apply unless a channel has a shorter limit.
const MAX_SILENCE: Duration = Duration::from_secs(60);
const MAX_STALL: Duration = Duration::from_secs(30);

pub(super) type Socket = (SocketReader, WriteHalf<Stream>);

/// Starts the client's side, and returns its first channel.
pub(super) fn connect(socket: Socket, peer: String, max_channels: usize) -> Channel {
    let connection = Arc::new(InUse { shared: Arc::default(), peer, max_channels });
    tokio::spawn(Driver { shared: Arc::clone(&connection.shared), acceptor: None }.run(socket));
    Channel { connection, number: OnceLock::new() }
}

/// The channels that a client opens. After this is dropped, the connection ends with its last channel.
#[derive(Debug)]
pub(crate) struct Incoming {
    channels: mpsc::Receiver<Channel>,
    _connection: Arc<InUse>,
}

impl Incoming {
    pub(super) fn start(socket: Socket, peer: String) -> Self {
        // The client counts a channel as closed before the server does.
        let max_channels = 2 * usize::from(MAX_CHANNELS);
        let connection = Arc::new(InUse { shared: Arc::default(), peer, max_channels });
        let (accepted, channels) = mpsc::channel(max_channels);
        let acceptor = Some((Arc::downgrade(&connection), accepted));
        tokio::spawn(Driver { shared: Arc::clone(&connection.shared), acceptor }.run(socket));
        Self { channels, _connection: connection }
    }

    pub(crate) async fn next(&mut self) -> Option<Channel> {
        self.channels.recv().await
    }
}

struct Driver {
    shared: Arc<Shared>,
    /// Only a server has one.
    acceptor: Option<(Weak<InUse>, mpsc::Sender<Channel>)>,
}

impl Driver {
    async fn run(self, (mut reader, mut writer): Socket) {
        let ended = tokio::select! {
            biased;
            () = self.shared.ended.notified() => Ok(()),
            ended = self.write(&mut writer) => ended,
            ended = self.read(&mut reader) => ended,
        };
        if let Err(error) = ended {
            self.shared.end(error.to_string());
        }
    }

    async fn read(&self, reader: &mut SocketReader) -> io::Result<()> {
        let max_bytes = NUMBER_BYTES + if self.acceptor.is_some() { MAX_CLIENT_FRAME } else { MAX_SERVER_FRAME };
        while let Some(mut frame) = self.next_frame(reader, max_bytes).await? {
            let number = frame.try_get_u32().map_err(|_| io::Error::other("a frame has no channel number"))?;
            if !frame.is_empty() {
                self.accept(number)?;
            }
            let reader = self.shared.state.lock().deliver(number, frame);
            reader.into_iter().for_each(Waker::wake);
            while self.shared.state.lock().is_full() {
                self.shared.has_room.notified().await;
            }
        }
        Ok(())
    }

    /// Waits in steps, because a channel sets its limit on silence only after it has attached.
    async fn next_frame(&self, reader: &mut SocketReader, max_bytes: usize) -> io::Result<Option<Bytes>> {
        let mut silent = Duration::ZERO;
        loop {
            let before = reader.buffered();
            match reader.read(max_bytes, SILENCE_STEP).await {
                Err(error) if error.kind() == io::ErrorKind::TimedOut => {}
                read => return read,
            }
            silent = SILENCE_STEP + if reader.buffered() == before { silent } else { Duration::ZERO };
            let state = self.shared.state.lock();
            if silent >= state.inboxes.values().filter_map(|inbox| inbox.silence).fold(MAX_SILENCE, Duration::min) {
                return Err(frame_io::silent(silent));
            }
        }
    }

    fn accept(&self, number: u32) -> io::Result<()> {
        let Some((connection, accepted)) = self.acceptor.as_ref().filter(|_| number > self.shared.state.lock().last_number)
        else {
            return Ok(());
        };
        let Some(connection) = connection.upgrade() else { return Ok(()) };
        let mut state = self.shared.state.lock();
        if state.inboxes.len() + state.closes >= connection.max_channels {
            return Err(io::Error::other(format!("more than {MAX_CHANNELS} channels were opened")));
        }
        state.open(number);
        drop(state);
        // If the server is stopping, this closes the channel.
        drop(accepted.try_send(Channel { connection, number: number.into() }));
        Ok(())
    }

    async fn write(&self, writer: &mut WriteHalf<Stream>) -> io::Result<()> {
        loop {
            self.shared.has_output.notified().await;
            // Lets the other channels that are ready add their frames to this write.
            tokio::task::yield_now().await;
            let (mut output, is_last) = {
                let mut state = self.shared.state.lock();
                state.closes = 0;
                (std::mem::take(&mut state.output), state.is_unused)
            };
            let on_step = |written: usize, stalled| {
                let mut state = self.shared.state.lock();
                (state.written, state.stalled) = (state.written + written as u64, stalled);
                drop(state);
                self.shared.progress.notify_waiters();
                stalled >= MAX_STALL
            };
            frame_io::write(writer, &mut output, on_step).await?;
            if is_last {
                return writer.shutdown().await;
            }
        }
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.shared.end("the connection was closed".to_owned());
    }
}
