//! The watched paths, and which of them have to be read again.
//!
//! When a child is created or deleted, a short listing is read again. Of a long one only that *entry* is, so the cost of adding a
//! subscriber does not grow with their number.

use std::collections::{HashMap, HashSet};

use hqueue_coordination::{Node, Observed, check_path, name_of, parent_of};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::tree::GROUP;

/// A shorter listing costs little more to read than one entry.
const LONG_LISTING: usize = 64;
/// Below this many paths, those without receivers are not looked for.
const MIN_SWEEP: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Watches {
    pub(super) nodes: Paths<Node>,
    pub(super) children: Paths<Vec<String>>,
    /// The paths that were created or deleted in long listings, oldest first. Beyond [`GROUP`], their listings are read instead.
    stale_entries: Mutex<Vec<String>>,
}

impl Watches {
    /// Handles a notification. What `own_session` has set is published without reading it back.
    pub(super) fn notified(&self, payload: &str, own_session: i64) {
        match payload.split_once(' ') {
            Some(("*", path)) => {
                self.nodes.invalidate(path);
                self.children.invalidate(path);
                self.invalidate_entry(path);
            }
            Some((writer, path)) if writer.parse() != Ok(own_session) => self.nodes.invalidate(path),
            _ => {}
        }
    }

    fn invalidate_entry(&self, path: &str) {
        let is_long = parent_of(path).is_some_and(|parent| self.children.is_long(parent));
        let mut entries = self.stale_entries.lock();
        if is_long && entries.len() < GROUP {
            entries.push(path.to_owned());
            self.children.any_stale.notify_one();
        } else {
            self.children.invalidate_parent(path);
        }
    }

    /// The caller must read and publish them, before any listing that it reads later.
    pub(super) fn take_stale_entries(&self) -> Vec<String> {
        std::mem::take(&mut *self.stale_entries.lock())
    }

    pub(super) fn invalidate_all(&self) {
        self.nodes.invalidate_all();
        self.children.invalidate_all();
    }

    /// Returns when some path may be stale. Cancel safe.
    pub(super) async fn any_stale(&self) {
        tokio::select! {
            () = self.nodes.any_stale.notified() => {}
            () = self.children.any_stale.notified() => {}
        }
    }

    /// Ends all watches, and later ones at once.
    pub(super) fn end(&self) {
        *self.nodes.state.lock() = State { is_ended: true, ..State::default() };
        *self.children.state.lock() = State { is_ended: true, ..State::default() };
    }
}

/// The watches for one kind of snapshot.
#[derive(Debug)]
pub(super) struct Paths<T> {
    state: Mutex<State<T>>,
    any_stale: Notify,
}

#[derive(Debug)]
struct State<T> {
    senders: HashMap<String, watch::Sender<Observed<Option<T>>>>,
    /// A subset of the paths in `senders`.
    stale: HashSet<String>,
    sweep_at: usize,
    is_ended: bool,
}

impl<T: PartialEq> Paths<T> {
    pub(super) fn watch(&self, path: &str) -> watch::Receiver<Observed<Option<T>>> {
        let mut state = self.state.lock();
        if state.is_ended {
            return watch::channel(Observed::Pending).1;
        }
        if let Some(sender) = state.senders.get(path).filter(|sender| !sender.is_closed()) {
            return sender.subscribe();
        }
        if state.senders.len() >= state.sweep_at {
            state.sweep();
        }
        let is_valid = check_path(path).is_ok();
        let (sender, receiver) = watch::channel(if is_valid { Observed::Pending } else { Observed::Seen(None) });
        state.senders.insert(path.to_owned(), sender);
        drop(state);
        self.invalidate(path);
        receiver
    }

    /// Takes up to `limit` paths, which the caller must read and publish.
    pub(super) fn take_stale(&self, limit: usize) -> Vec<String> {
        let mut state = self.state.lock();
        let paths = state.stale.extract_if(|_| true).take(limit).collect();
        if !state.stale.is_empty() {
            self.any_stale.notify_one();
        }
        paths
    }

    pub(super) fn publish(&self, path: &str, snapshot: Option<T>) {
        let (state, snapshot) = (self.state.lock(), Observed::Seen(snapshot));
        if let Some(sender) = state.senders.get(path).filter(|sender| *sender.borrow() != snapshot) {
            sender.send_replace(snapshot);
        }
    }

    fn invalidate(&self, path: &str) {
        let mut state = self.state.lock();
        if state.senders.get(path).is_some_and(|sender| !sender.is_closed()) && check_path(path).is_ok() {
            state.stale.insert(path.to_owned());
            self.any_stale.notify_one();
        }
    }

    fn invalidate_all(&self) {
        let mut state = self.state.lock();
        state.sweep();
        state.stale = state.senders.keys().filter(|path| check_path(path).is_ok()).cloned().collect();
        self.any_stale.notify_one();
    }
}

impl Paths<Vec<String>> {
    /// Adds a node to the listing of its parent, or removes it.
    pub(super) fn publish_entry(&self, path: &str, exists: bool) {
        let state = self.state.lock();
        // A stale listing may lack earlier changes.
        let parent = parent_of(path).filter(|parent| !state.stale.contains(*parent));
        let Some(sender) = parent.and_then(|parent| state.senders.get(parent)) else { return };
        let name = name_of(path);
        sender.send_if_modified(|snapshot| {
            let Observed::Seen(Some(names)) = snapshot else { return false };
            match names.binary_search_by(|listed| listed.as_str().cmp(name)) {
                Ok(index) if !exists => drop(names.remove(index)),
                Err(index) if exists => names.insert(index, name.to_owned()),
                _ => return false,
            }
            true
        });
    }

    pub(super) fn invalidate_parent(&self, path: &str) {
        if let Some(parent) = parent_of(path) {
            self.invalidate(parent);
        }
    }

    fn is_long(&self, path: &str) -> bool {
        let state = self.state.lock();
        let sender = state.senders.get(path).filter(|sender| !sender.is_closed());
        sender.is_some_and(|sender| matches!(&*sender.borrow(), Observed::Seen(Some(names)) if names.len() >= LONG_LISTING))
    }
}

impl<T> State<T> {
    /// Forgets the paths that have no receiver.
    fn sweep(&mut self) {
        self.senders.retain(|_, sender| !sender.is_closed());
        self.stale.retain(|path| self.senders.contains_key(path));
        self.sweep_at = MIN_SWEEP.max(self.senders.len() * 2);
    }
}

impl<T> Default for Paths<T> {
    fn default() -> Self {
        Self { state: Mutex::default(), any_stale: Notify::new() }
    }
}

impl<T> Default for State<T> {
    fn default() -> Self {
        Self { senders: HashMap::new(), stale: HashSet::new(), sweep_at: MIN_SWEEP, is_ended: false }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_watched_paths_that_others_changed_are_read_again() {
        let watches = Watches::default();
        let _held = (watches.nodes.watch("/p/a"), watches.children.watch("/p"));
        let stale = || (watches.nodes.take_stale(9).len(), watches.children.take_stale(9).len());
        assert_eq!(stale(), (1, 1));
        for (payload, expected) in
            [("7 /p/a", (0, 0)), ("8 /p/a", (1, 0)), ("* /p/a", (1, 1)), ("* /p/b", (0, 1)), ("* /q", (0, 0))]
        {
            watches.notified(payload, 7);
            assert_eq!(stale(), expected, "{payload}");
        }
    }

    #[test]
    fn dropped_watches_are_forgotten() {
        let paths = Paths::<Node>::default();
        (0..10_000).for_each(|n| drop(paths.watch(&format!("/{n}"))));
        let state = paths.state.lock();
        assert!(state.senders.len() <= MIN_SWEEP && state.stale.len() <= MIN_SWEEP);
    }
}
