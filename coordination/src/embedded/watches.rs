//! Who watches what. One session's watches; a path costs something only while somebody holds a receiver of it.

use std::collections::{HashMap, HashSet};
use std::sync::{Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard};

use tokio::sync::watch;

use super::tree::Tree;
use crate::path::parent_of;
use crate::{Node, Observed};

/// With fewer watched paths nobody looks for those whose receivers are gone.
const SWEEP_FROM: usize = 64;

/// The watches of a session.
///
/// A watch is registered with a look at the tree under the lock here; the writer changes the tree first and publishes under the lock
/// then. So whoever registers either sees a change or is told of it.
#[derive(Debug)]
pub(super) struct Watches {
    registered: Mutex<Registered>,
}

#[derive(Debug)]
struct Registered {
    nodes: Paths<Option<Node>>,
    children: Paths<Option<Vec<String>>>,
    over: bool,
}

impl Watches {
    pub(super) fn new() -> Self {
        Self { registered: Mutex::new(Registered { nodes: Paths::new(), children: Paths::new(), over: false }) }
    }

    pub(super) fn watch_node(&self, path: &str, tree: &RwLock<Tree>) -> watch::Receiver<Observed<Option<Node>>> {
        let mut registered = self.lock();
        if registered.over { ended() } else { registered.nodes.watch(path, || read(tree).get(path)) }
    }

    pub(super) fn watch_children(&self, path: &str, tree: &RwLock<Tree>) -> watch::Receiver<Observed<Option<Vec<String>>>> {
        let mut registered = self.lock();
        if registered.over { ended() } else { registered.children.watch(path, || read(tree).children(path)) }
    }

    /// Shows the watchers what the tree has now. `moved` are the nodes that were created or deleted.
    pub(super) fn publish(&self, changed: &HashSet<&str>, moved: &HashSet<&str>, tree: &RwLock<Tree>) {
        let mut registered = self.lock();
        for path in changed {
            registered.nodes.publish(path, |node| *node = read(tree).get(path));
        }
        let mut by_parent = HashMap::<&str, Vec<&str>>::new();
        for path in moved {
            registered.children.publish(path, |names| *names = read(tree).children(path));
            if let Some(parent) = parent_of(path).filter(|parent| !moved.contains(parent)) {
                by_parent.entry(parent).or_default().push(path);
            }
        }
        for (parent, children) in by_parent {
            registered.children.publish(parent, |names| {
                names.iter_mut().for_each(|names| update_names(names, &children, &read(tree)));
            });
        }
    }

    /// Ends all watches, and those to come at once.
    pub(super) fn end(&self) {
        *self.lock() = Registered { nodes: Paths::new(), children: Paths::new(), over: true };
    }

    /// Paths that cost something.
    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        let registered = self.lock();
        registered.nodes.senders.len() + registered.children.senders.len()
    }

    fn lock(&self) -> MutexGuard<'_, Registered> {
        self.registered.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The watched paths of one kind of snapshot.
#[derive(Debug)]
struct Paths<T> {
    senders: HashMap<Box<str>, watch::Sender<Observed<T>>>,
    /// With so many it is time to look for those that nobody watches any more.
    sweep_at: usize,
}

impl<T> Paths<T> {
    fn new() -> Self {
        Self { senders: HashMap::new(), sweep_at: SWEEP_FROM }
    }

    fn watch(&mut self, path: &str, snapshot: impl FnOnce() -> T) -> watch::Receiver<Observed<T>> {
        if let Some(sender) = self.senders.get(path).filter(|sender| sender.receiver_count() > 0) {
            return sender.subscribe();
        }
        if self.senders.len() >= self.sweep_at {
            self.senders.retain(|_, sender| sender.receiver_count() > 0);
            self.sweep_at = SWEEP_FROM.max(self.senders.len() * 2);
        }
        let (sender, receiver) = watch::channel(Observed::Seen(snapshot()));
        self.senders.insert(path.into(), sender);
        receiver
    }

    fn publish(&mut self, path: &str, update: impl FnOnce(&mut T)) {
        if let Some(sender) = self.senders.get(path) {
            if sender.receiver_count() == 0 {
                self.senders.remove(path);
            } else {
                sender.send_modify(|observed| {
                    if let Observed::Seen(snapshot) = observed {
                        update(snapshot);
                    }
                });
            }
        }
    }
}

/// Adds and removes the names of these children in a sorted list, so that a change does not cost a copy of every sibling's name.
fn update_names(names: &mut Vec<String>, children: &[&str], tree: &Tree) {
    for path in children {
        let name = path.rsplit('/').next().unwrap_or_default();
        match (names.binary_search_by(|known| known.as_str().cmp(name)), tree.brief(path)) {
            (Err(index), Some(_)) => names.insert(index, name.to_owned()),
            (Ok(index), None) => drop(names.remove(index)),
            _ => {}
        }
    }
}

fn read(tree: &RwLock<Tree>) -> RwLockReadGuard<'_, Tree> {
    tree.read().unwrap_or_else(PoisonError::into_inner)
}

/// A watch that is over.
fn ended<T>() -> watch::Receiver<Observed<T>> {
    watch::channel(Observed::Pending).1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_nobody_watches_costs_nothing_for_long() {
        let (watches, tree) = (Watches::new(), RwLock::new(Tree::default()));
        for n in 0..100_000 {
            drop(watches.watch_node(&format!("/n{n}"), &tree));
            drop(watches.watch_children(&format!("/n{n}"), &tree));
            assert!(watches.len() <= 2 * SWEEP_FROM);
        }
    }

    #[test]
    fn what_is_watched_stays() {
        let (watches, tree) = (Watches::new(), RwLock::new(Tree::default()));
        let mut held: Vec<_> = (0..1000).map(|n| watches.watch_node(&format!("/n{n}"), &tree)).collect();
        for n in 1000..10_000 {
            drop(watches.watch_node(&format!("/n{n}"), &tree));
        }
        assert!((1000..=2100).contains(&watches.len()), "{}", watches.len());
        let paths: Vec<_> = (0..10_000).map(|n| format!("/n{n}")).collect();
        watches.publish(&paths.iter().map(String::as_str).collect(), &HashSet::new(), &tree);
        assert_eq!(watches.len(), 1000, "what changes and is not watched is forgotten");
        assert!(held.iter_mut().all(|receiver| receiver.has_changed().unwrap()));
        watches.end();
        assert!(held.iter().all(|receiver| receiver.has_changed().is_err()));
        assert!(watches.watch_node("/n", &tree).has_changed().is_err());
    }
}
