//! A table of client state that expires unless it is renewed.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use crate::tasks::TaskScope;

#[derive(Debug)]
pub(super) struct Leases<K, V> {
    lifetime: Duration,
    entries: Mutex<HashMap<K, (V, Instant)>>,
    inserted: Notify,
}

impl<K: Copy + Eq + Hash + Send + 'static, V: Clone + Send + 'static> Leases<K, V> {
    /// Creates the table and the task that passes expired values to `on_expiry`. No timer runs while the table is empty.
    pub(super) fn start<F>(lifetime: Duration, scope: &TaskScope, on_expiry: impl Fn(V) -> F + Send + 'static) -> Arc<Self>
    where
        F: Future<Output = ()> + Send,
    {
        let leases = Arc::new(Self { lifetime, entries: Mutex::default(), inserted: Notify::new() });
        let table = Arc::clone(&leases);
        scope.spawn_until_stop(async move {
            loop {
                let now = Instant::now();
                let expired: Vec<_> = table.entries.lock().extract_if(|_, (_, deadline)| *deadline <= now).collect();
                for (_, (value, _)) in expired {
                    on_expiry(value).await;
                }
                let next = table.entries.lock().values().map(|(_, deadline)| *deadline).min();
                match next {
                    Some(deadline) => sleep_until(deadline).await,
                    None => table.inserted.notified().await,
                }
            }
        });
        leases
    }

    /// Returns false, and changes nothing, if the id is taken.
    pub(super) fn insert(&self, id: K, value: V) -> bool {
        let mut entries = self.entries.lock();
        let is_free = !entries.contains_key(&id);
        entries.entry(id).or_insert((value, Instant::now() + self.lifetime));
        self.inserted.notify_one();
        is_free
    }

    pub(super) fn get(&self, id: K) -> Option<V> {
        self.entries.lock().get(&id).map(|(value, _)| value.clone())
    }

    pub(super) fn renew(&self, id: K) -> Option<V> {
        let mut entries = self.entries.lock();
        let (value, deadline) = entries.get_mut(&id)?;
        *deadline = Instant::now() + self.lifetime;
        Some(value.clone())
    }

    pub(super) fn remove(&self, id: K) -> Option<V> {
        self.entries.lock().remove(&id).map(|(value, _)| value)
    }

    pub(super) fn remove_if(&self, matches: impl Fn(&V) -> bool) -> Vec<V> {
        self.entries.lock().extract_if(|_, (value, _)| matches(value)).map(|(_, (value, _))| value).collect()
    }

    pub(super) fn values(&self) -> Vec<V> {
        self.entries.lock().values().map(|(value, _)| value.clone()).collect()
    }
}
