//! The unused tunnels of all webhooks. Each takes one of the proxy's connections, so they are closed when the proxy is full.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::{AbortHandle, Id};
use tokio::time::Instant;

/// No tunnel is kept for this long after a release. It is as long as a connection may wait, so all that are waiting get their turn.
const SHORTAGE: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub struct IdleTunnels(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The tasks that own the sockets.
    drivers: HashMap<Id, AbortHandle>,
    released_at: Option<Instant>,
}

/// The tunnel may be closed at any moment while this exists.
#[derive(Debug)]
pub struct IdleTunnel {
    all: Arc<IdleTunnels>,
    id: Id,
}

impl IdleTunnels {
    /// During a shortage, this closes the tunnel at once.
    pub fn add(self: &Arc<Self>, driver: AbortHandle) -> IdleTunnel {
        let id = driver.id();
        let mut state = self.0.lock();
        if state.released_at.is_some_and(|at| at.elapsed() < SHORTAGE) {
            driver.abort();
        } else {
            state.drivers.insert(id, driver);
        }
        IdleTunnel { all: Arc::clone(self), id }
    }

    /// Closes all idle tunnels, and begins a shortage.
    pub fn release(&self) {
        let mut state = self.0.lock();
        state.released_at = Some(Instant::now());
        state.drivers.drain().for_each(|(_, driver)| driver.abort());
    }
}

impl IdleTunnel {
    /// Keeps the tunnel from being released. Returns false if it has been released already.
    pub fn claim(self) -> bool {
        self.all.0.lock().drivers.remove(&self.id).is_some()
    }
}

impl Drop for IdleTunnel {
    fn drop(&mut self) {
        self.all.0.lock().drivers.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_idle_tunnels_are_closed_and_only_during_a_shortage() {
        let all = Arc::new(IdleTunnels::default());
        let [idle, busy] = [(); 2].map(|()| tokio::spawn(std::future::pending::<()>()));
        let released = all.add(idle.abort_handle());
        assert!(all.add(busy.abort_handle()).claim());
        all.release();
        assert!(!released.claim() && idle.await.unwrap_err().is_cancelled());
        tokio::time::sleep(SHORTAGE).await;
        assert!(all.add(busy.abort_handle()).claim() && !busy.is_finished());
        all.release();
        assert!(!all.add(busy.abort_handle()).claim() && busy.await.unwrap_err().is_cancelled());
    }
}
