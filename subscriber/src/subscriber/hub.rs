//! The thread and the connections that a client's attached subscribers share.
//!
//! The streams have a thread of their own, so that heartbeats continue even if listeners block the application's runtime.

use std::cell::RefCell;
use std::collections::HashMap;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use hqueue_protocol::client::{Channels, ClientError, Credentials, FrameStream};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::task::{LocalSet, spawn_local};

type Job = Box<dyn FnOnce(Rc<Connections>) -> LocalBoxFuture<'static, ()> + Send>;

/// The thread runs for as long as any subscriber does. Its queue holds one job for each subscriber that is starting.
#[derive(Debug, Default)]
pub(crate) struct Hub(Mutex<Option<mpsc::WeakUnboundedSender<Job>>>);

impl Hub {
    pub(super) fn spawn<F: Future + 'static>(
        &self,
        subscriber: impl FnOnce(Rc<Connections>) -> F + Send + 'static,
    ) -> io::Result<()> {
        let mut thread = self.0.lock();
        let running = thread.as_ref().and_then(mpsc::WeakUnboundedSender::upgrade);
        let jobs = running.map_or_else(start_thread, Ok)?;
        *thread = Some(jobs.downgrade());
        let keep_alive = jobs.clone();
        let job: Job = Box::new(|connections| {
            Box::pin(async move {
                subscriber(connections).await;
                drop(keep_alive);
            })
        });
        jobs.send(job).map_err(|_| io::Error::other("it has ended"))
    }
}

fn start_thread() -> io::Result<mpsc::UnboundedSender<Job>> {
    let ((sender, mut jobs), (report, started)) = (mpsc::unbounded_channel::<Job>(), std::sync::mpsc::sync_channel(1));
    // The runtime is built on the new thread, because one must not be dropped inside another if the thread cannot start.
    let run = move || match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Err(error) => drop(report.send(error)),
        Ok(runtime) => LocalSet::new().block_on(&runtime, async {
            drop(report);
            let connections = Rc::default();
            while let Some(job) = jobs.recv().await {
                spawn_local(job(Rc::clone(&connections)));
            }
        }),
    };
    std::thread::Builder::new().name("hqueue-attach".to_owned()).spawn(run)?;
    started.recv().map_or(Ok(sender), Err)
}

/// The shared connection to each address. The thread and each subscriber hold one reference.
#[derive(Debug, Default)]
pub(super) struct Connections(RefCell<HashMap<String, Rc<tokio::sync::Mutex<Channels>>>>);

impl Connections {
    /// Returns a channel, or a whole connection if the subscriber is the only one.
    pub(super) async fn open(
        self: &Rc<Self>,
        address: &str,
        credentials: &Credentials,
        timeout: Duration,
        attempt: &mut Attempt,
    ) -> Result<FrameStream, ClientError> {
        let connect = FrameStream::connect(address, credentials, timeout);
        if Rc::strong_count(self) <= 2 {
            return connect.await;
        }
        let slot = {
            let mut slots = self.0.borrow_mut();
            slots.retain(|_, slot| Rc::strong_count(slot) > 1 || slot.try_lock().is_ok_and(|channels| channels.open().is_some()));
            Rc::clone(slots.entry(address.to_owned()).or_default())
        };
        let mut channels = slot.lock().await;
        let stream = match channels.open() {
            Some(channel) => channel.into(),
            None => {
                let stream;
                (stream, *channels) = connect.await?.open_channels().await?;
                stream
            }
        };
        attempt.0 = channels.clone();
        Ok(stream)
    }
}

/// An attempt to attach. Dropping it retires its connection, so that the next attempt has fresh credentials and may reach another broker.
#[derive(Debug, Default)]
pub(super) struct Attempt(Channels);

impl Attempt {
    pub(super) fn keep_connection(&mut self) {
        self.0 = Channels::default();
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        self.0.retire();
    }
}
