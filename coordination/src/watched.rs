//! Reads that are remembered, so that whoever drew something from them is told when to draw it again.
//!
//! A function reads all that it needs through a [`Watched`], and makes the world as it should be by what it read. When anything
//! that it read has changed, it is run again, from the beginning. It never hears of single events, so it cannot miss any.
//!
//! A reader of many nodes can use [`Watched::wake_on_change`] to learn which part of its work has to be repeated.

use std::collections::HashMap;
use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::{Node, Observed, SharedCoordinator};

/// The coordinator was closed, or the reader is to stop: nothing more will be seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the metadata store is closed, or the reader is stopping")]
pub struct Ended;

/// The nodes and lists of children that a function reads, each with its watch.
#[derive(Debug)]
pub struct Watched {
    coordinator: SharedCoordinator,
    stop: CancellationToken,
    nodes: HashMap<String, Entry<Option<Node>>>,
    children: HashMap<String, Entry<Option<Vec<String>>>>,
    run: u64,
    waker: Option<Waker>,
}

#[derive(Debug)]
struct Entry<T> {
    receiver: watch::Receiver<Observed<T>>,
    /// The last run that read it.
    run: u64,
    trigger: Option<Trigger>,
}

impl<T: Send + Sync + 'static> Entry<T> {
    /// Waits for the first snapshot, passes the latest one to `view`, and arranges for `waker` to be woken by the next.
    async fn read<R>(&mut self, stop: &CancellationToken, waker: Option<&Waker>, view: impl FnOnce(&T) -> R) -> Result<R, Ended> {
        let value = loop {
            if let Observed::Seen(value) = &*self.receiver.borrow_and_update() {
                break view(value);
            }
            tokio::select! {
                changed = self.receiver.changed() => changed.map_err(|_| Ended)?,
                () = stop.cancelled() => return Err(Ended),
            }
        };
        self.trigger = waker.map(|waker| Trigger::new(self.receiver.clone(), waker));
        Ok(value)
    }
}

/// Keeps a waker registered with a watch, without a task.
struct Trigger {
    _changed: Pin<Box<dyn Future<Output = bool> + Send + Sync>>,
}

impl Trigger {
    fn new<T: Send + Sync + 'static>(mut receiver: watch::Receiver<T>, waker: &Waker) -> Self {
        // Unconstrained, because Tokio would otherwise wake the waker when the task's budget is used up.
        let mut changed = Box::pin(tokio::task::unconstrained(async move { receiver.changed().await.is_ok() }));
        if changed.as_mut().poll(&mut Context::from_waker(waker)) == Poll::Ready(true) {
            waker.wake_by_ref();
        }
        Self { _changed: changed }
    }
}

impl fmt::Debug for Trigger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Trigger")
    }
}

impl Watched {
    #[must_use]
    pub fn new(coordinator: SharedCoordinator) -> Self {
        Self::until(coordinator, CancellationToken::new())
    }

    /// One that waits for nothing any more from `stop` on: with the coordinator away, a first sight may never come.
    #[must_use]
    pub fn until(coordinator: SharedCoordinator, stop: CancellationToken) -> Self {
        Self { coordinator, stop, nodes: HashMap::new(), children: HashMap::new(), run: 0, waker: None }
    }

    /// Wakes `waker` when something that is read from now on changes. Each path remembers the waker of its last read, and wakes it once.
    /// Unlike [`changed`](Self::changed), this costs nothing for the paths that stay the same.
    pub fn wake_on_change(&mut self, waker: Waker) -> &mut Self {
        self.waker = Some(waker);
        self
    }

    /// Begins a run.
    pub fn begin(&mut self) {
        self.run += 1;
    }

    /// Ends a run: what it did not read is not watched any more.
    pub fn end(&mut self) {
        self.nodes.retain(|_, entry| entry.run == self.run);
        self.children.retain(|_, entry| entry.run == self.run);
    }

    /// The node as it is seen now; waits for the first sight of it.
    ///
    /// # Errors
    /// `Ended` when the coordinator is closed or the reader is to stop.
    pub async fn node(&mut self, path: &str) -> Result<Option<Node>, Ended> {
        self.expect_node(path);
        match self.nodes.get_mut(path) {
            Some(entry) => entry.read(&self.stop, self.waker.as_ref(), Clone::clone).await,
            None => Err(Ended),
        }
    }

    /// The names of the node's children, sorted; `None` if there is no such node.
    ///
    /// # Errors
    /// As of [`node`](Self::node).
    pub async fn children(&mut self, path: &str) -> Result<Option<Vec<String>>, Ended> {
        self.with_children(path, |names| names.map(<[String]>::to_vec)).await
    }

    /// Like [`children`](Self::children), without copying the list. `view` must not block.
    pub async fn with_children<R>(&mut self, path: &str, view: impl FnOnce(Option<&[String]>) -> R) -> Result<R, Ended> {
        self.expect_children(path);
        match self.children.get_mut(path) {
            Some(entry) => entry.read(&self.stop, self.waker.as_ref(), |names| view(names.as_deref())).await,
            None => Err(Ended),
        }
    }

    /// Whether the latest snapshot of a list that was read earlier contains `name`. Does not count as a read.
    #[must_use]
    pub fn has_child(&self, path: &str, name: &str) -> bool {
        self.children.get(path).is_some_and(|entry| match &*entry.receiver.borrow() {
            Observed::Seen(Some(names)) => names.binary_search_by(|child| child.as_str().cmp(name)).is_ok(),
            Observed::Seen(None) | Observed::Pending => false,
        })
    }

    /// Says that a node will be read in this run: several that are new are then fetched side by side.
    pub fn expect_node(&mut self, path: &str) {
        let run = self.run;
        if let Some(entry) = self.nodes.get_mut(path) {
            entry.run = run;
        } else {
            let receiver = self.coordinator.watch_node(path);
            self.nodes.insert(path.to_owned(), Entry { receiver, run, trigger: None });
        }
    }

    /// Stops watching a node, for a reader that does not read everything in every run.
    pub fn forget_node(&mut self, path: &str) {
        self.nodes.remove(path);
        // Only at a quarter, so that alternating additions and removals do not reallocate.
        if self.nodes.len() < self.nodes.capacity() / 4 {
            self.nodes.shrink_to_fit();
        }
    }

    /// Says that a list of children will be read in this run.
    pub fn expect_children(&mut self, path: &str) {
        let run = self.run;
        if let Some(entry) = self.children.get_mut(path) {
            entry.run = run;
        } else {
            let receiver = self.coordinator.watch_children(path);
            self.children.insert(path.to_owned(), Entry { receiver, run, trigger: None });
        }
    }

    /// Waits until anything that the last run read has changed since it read it. With nothing to wait for it waits for ever.
    ///
    /// # Errors
    /// `Ended` when the coordinator is closed or the reader is to stop.
    pub async fn changed(&mut self) -> Result<(), Ended> {
        let nodes = self.nodes.values_mut().map(|entry| boxed(async { entry.receiver.changed().await.is_ok() }));
        let children = self.children.values_mut().map(|entry| boxed(async { entry.receiver.changed().await.is_ok() }));
        let mut any: FuturesUnordered<_> = nodes.chain(children).collect();
        match any.next().await {
            Some(true) => Ok(()),
            Some(false) => Err(Ended),
            None => std::future::pending().await,
        }
    }
}

fn boxed<'a>(future: impl Future<Output = bool> + Send + 'a) -> Pin<Box<dyn Future<Output = bool> + Send + 'a>> {
    Box::pin(future)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures_util::FutureExt;
    use hqueue_storage::disk::RealDisk;

    use super::*;
    use crate::embedded::EmbeddedCoordinator;
    use crate::{Coordinator, NodeKind};

    fn coordinator(folder: &tempfile::TempDir) -> SharedCoordinator {
        Arc::new(EmbeddedCoordinator::open(Arc::new(RealDisk), folder.path()).unwrap())
    }

    #[tokio::test]
    async fn what_was_read_wakes_and_what_was_not_read_does_not() {
        let folder = tempfile::tempdir().unwrap();
        let coordinator = coordinator(&folder);
        let mut watched = Watched::new(Arc::clone(&coordinator));
        watched.begin();
        assert_eq!(watched.node("/a").await, Ok(None));
        assert_eq!(watched.children("/").await, Ok(Some(Vec::new())));
        watched.end();
        assert_eq!(watched.changed().now_or_never(), None);
        coordinator.create("/a", b"1", NodeKind::Persistent).await.unwrap();
        watched.changed().await.unwrap();
        watched.begin();
        assert_eq!(watched.children("/").await, Ok(Some(vec!["a".to_owned()])));
        watched.end();
        // The node was not read in the last run.
        coordinator.set("/a", b"2", None).await.unwrap();
        assert_eq!(watched.changed().now_or_never(), None);
        coordinator.create("/b", b"", NodeKind::Persistent).await.unwrap();
        watched.changed().await.unwrap();
    }

    #[tokio::test]
    async fn it_ends_with_the_coordinator() {
        let folder = tempfile::tempdir().unwrap();
        let coordinator = coordinator(&folder);
        let mut watched = Watched::new(Arc::clone(&coordinator));
        watched.begin();
        watched.node("/a").await.unwrap();
        watched.end();
        Coordinator::close(&*coordinator).await;
        assert_eq!(watched.changed().await, Err(Ended));
    }
}
