//! A capacity that tenants reserve parts of.
//!
//! * A budget can always use its guaranteed size. Up to its maximum, it borrows the rest from the [`SharedMemory`].
//! * One tenant may hold only its [`Share`] of the capacity, and tenants that wait take turns.
//! * A request that is larger than a share takes the whole share, and the excess is charged to the shared memory. An empty budget
//!   therefore admits any request, so no budget ever waits for another one.
//! * A budget may have a second, smaller one for small requests. They use it when they would have to wait, and so pass large ones.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::shared::SharedMemory;
use super::tenant::Tenant;

/// The part of a budget's capacity that one tenant may hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Share {
    Quarter,
    Half,
    ThreeQuarters,
    All,
}

impl Share {
    fn of(self, capacity: usize) -> usize {
        let share = match self {
            Self::Quarter => capacity / 4,
            Self::Half => capacity / 2,
            Self::ThreeQuarters => capacity / 4 * 3,
            Self::All => capacity,
        };
        share.max(1)
    }
}

/// Why a reservation cannot grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortage {
    /// It would exceed the budget's maximum, or the tenant's share of that.
    AtMaximum,
    /// Other budgets have borrowed the memory, or other requests are waiting for it.
    InUse,
}

/// Clones refer to the same budget.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    guaranteed: usize,
    max: usize,
    share: Share,
    shared: Arc<SharedMemory>,
    small: OnceLock<SmallLane>,
    used: AtomicUsize,
    /// Lets a release skip the lock. A waiter sets it before it reads `used`, and a release reads it after it has changed `used`.
    has_waiters: AtomicBool,
    tenants: Mutex<Tenants>,
}

#[derive(Debug)]
struct SmallLane {
    budget: Budget,
    max_request: usize,
}

#[derive(Debug, Default)]
struct Tenants {
    /// What each tenant holds. This stays empty with [`Share::All`].
    held: BTreeMap<u64, usize>,
    /// Each tenant's waiting requests, by ticket.
    waiting: BTreeMap<u64, BTreeMap<u64, Request>>,
    /// The keys of `waiting`, in the order in which they are served.
    turns: VecDeque<u64>,
    next_ticket: u64,
    /// A request is waiting for other tenants, so no new request may pass it.
    is_full: bool,
}

#[derive(Debug)]
struct Request {
    size: usize,
    since: Instant,
    /// Receives the amount that was added to the budget.
    granted: oneshot::Sender<usize>,
}

impl Budget {
    /// A budget with a fixed capacity, which may count something other than bytes.
    pub fn new(capacity: usize, share: Share) -> Self {
        Self::borrowing(usize::MAX, capacity, share, SharedMemory::new(0, 0))
    }

    pub fn borrowing(guaranteed: usize, max: usize, share: Share, shared: Arc<SharedMemory>) -> Self {
        Self(Arc::new(Inner {
            guaranteed,
            max,
            share,
            shared,
            small: OnceLock::new(),
            used: AtomicUsize::new(0),
            has_waiters: AtomicBool::new(false),
            tenants: Mutex::default(),
        }))
    }

    /// Lets requests of up to `max_request` use `lane` instead of waiting, if they also fit a share of it.
    #[must_use]
    pub fn with_small_lane(self, lane: Self, max_request: usize) -> Self {
        self.0.small.get_or_init(|| SmallLane { budget: lane, max_request });
        self
    }

    /// The most that the budget can hold if other budgets borrow nothing.
    pub fn max(&self) -> usize {
        self.0.max
    }

    /// Everything that is reserved, including by small requests that have passed.
    pub fn used(&self) -> usize {
        self.own_used() + self.0.small.get().map_or(0, |lane| lane.budget.used())
    }

    /// The most that the budget can hold now, given what other budgets have borrowed.
    pub fn capacity(&self) -> usize {
        self.capacity_at(self.own_used())
    }

    /// The most that one tenant can hold now.
    pub fn share(&self) -> usize {
        self.0.share.of(self.capacity())
    }

    /// What a tenant holds. A budget with [`Share::All`] does not track that.
    pub fn held_by(&self, tenant: Tenant) -> usize {
        self.0.tenants.lock().held_by(tenant.key)
    }

    pub fn has_waiters(&self) -> bool {
        self.0.has_waiters.load(SeqCst)
    }

    /// When the oldest request began to wait.
    pub fn waiting_since(&self) -> Option<Instant> {
        let tenants = self.0.tenants.lock();
        let oldest = tenants.waiting.values().filter_map(|requests| Some(requests.first_key_value()?.1.since));
        oldest.chain(self.0.small.get().and_then(|lane| lane.budget.waiting_since())).min()
    }

    /// Counts something that exists already, even beyond the capacity.
    pub fn count(&self, tenant: Tenant, size: usize) -> Reservation {
        let mut reservation = self.reservation(tenant.key, 0, 0);
        reservation.set(size);
        reservation
    }

    /// Reserves `size` if that needs no wait.
    pub fn try_reserve(&self, tenant: Tenant, size: usize) -> Option<Reservation> {
        self.try_reserve_own(tenant, size).or_else(|| self.lane_for(size)?.try_reserve_own(tenant, size))
    }

    fn try_reserve_own(&self, tenant: Tenant, size: usize) -> Option<Reservation> {
        let mut tenants = self.0.tenants.lock();
        let capacity = self.capacity();
        let amount = size.min(self.0.share.of(capacity));
        if tenants.is_contended(tenant.key) || !self.fits(&tenants, tenant.key, amount, capacity) {
            return None;
        }
        self.record(&mut tenants, tenant.key, 0, amount);
        Some(self.reservation(tenant.key, amount, size))
    }

    /// Like [`try_reserve`](Self::try_reserve), but never admits a request that is larger than a share, and never passes.
    pub fn try_fit(&self, tenant: Tenant, size: usize) -> Result<Reservation, Shortage> {
        let mut tenants = self.0.tenants.lock();
        if size > 0 && !self.fits(&tenants, tenant.key, size, self.max()) {
            return Err(Shortage::AtMaximum);
        } else if size > 0 && (tenants.is_contended(tenant.key) || !self.fits(&tenants, tenant.key, size, self.capacity())) {
            return Err(Shortage::InUse);
        }
        self.record(&mut tenants, tenant.key, 0, size);
        Ok(self.reservation(tenant.key, size, size))
    }

    /// Waits for the tenant's turn and reserves `size`. Cancel-safe.
    pub async fn reserve(&self, tenant: Tenant, size: usize) -> Reservation {
        if let Some(reservation) = self.try_reserve(tenant, size) {
            return reservation;
        }
        let budget = self.lane_for(size).unwrap_or(self);
        let mut waiter = budget.enqueue(tenant.key, size);
        let amount = (&mut waiter.granted).await.unwrap_or_default();
        budget.reservation(tenant.key, amount, size)
    }

    /// Whether a request is waiting for memory that other tenants hold.
    pub fn is_full(&self) -> bool {
        self.has_waiters() && self.0.tenants.lock().is_full
    }

    fn own_used(&self) -> usize {
        self.0.used.load(SeqCst)
    }

    fn lane_for(&self, size: usize) -> Option<&Self> {
        let lane = self.0.small.get()?;
        (size <= lane.max_request.min(lane.budget.share())).then_some(&lane.budget)
    }

    fn capacity_at(&self, used: usize) -> usize {
        used.max(self.0.guaranteed).saturating_add(self.0.shared.free()).min(self.max()).max(1)
    }

    fn fits(&self, tenants: &Tenants, key: u64, amount: usize, capacity: usize) -> bool {
        amount <= capacity.saturating_sub(self.own_used()) && tenants.held_by(key) + amount <= self.0.share.of(capacity)
    }

    fn reservation(&self, key: u64, amount: usize, size: usize) -> Reservation {
        self.0.shared.update(0, size - amount);
        Reservation { budget: self.clone(), key, amount, excess: size - amount }
    }

    fn enqueue(&self, key: u64, size: usize) -> Waiter<'_> {
        let (sender, granted) = oneshot::channel();
        let mut tenants = self.0.tenants.lock();
        let ticket = tenants.next_ticket;
        tenants.next_ticket += 1;
        if !tenants.waiting.contains_key(&key) {
            tenants.turns.push_back(key);
        }
        tenants.waiting.entry(key).or_default().insert(ticket, Request { size, since: Instant::now(), granted: sender });
        self.0.has_waiters.store(true, SeqCst);
        self.serve(&mut tenants);
        Waiter { budget: self, key, ticket, granted }
    }

    /// Grants waiting requests in turn. A tenant that is at its share keeps its place, and the others pass it.
    fn serve(&self, tenants: &mut Tenants) {
        let mut place = 0;
        tenants.is_full = false;
        while let Some((key, ticket, size)) = tenants.request_at(place) {
            let used = self.own_used();
            let capacity = self.capacity_at(used);
            let share = self.0.share.of(capacity);
            let amount = size.min(share);
            if tenants.held_by(key) + amount > share {
                place += 1;
            } else if used + amount > capacity {
                tenants.is_full = true;
                break;
            } else {
                tenants.turns.remove(place);
                tenants.turns.push_back(key);
                if tenants.remove(key, ticket).is_some_and(|request| request.granted.send(amount).is_ok()) {
                    self.record(tenants, key, 0, amount);
                }
            }
        }
        self.0.has_waiters.store(!tenants.turns.is_empty(), SeqCst);
    }

    fn record(&self, tenants: &mut Tenants, key: u64, before: usize, after: usize) {
        if self.0.share != Share::All {
            match tenants.held_by(key) + after - before {
                0 => tenants.held.remove(&key),
                held => tenants.held.insert(key, held),
            };
        }
        self.record_total(before, after);
    }

    fn record_total(&self, before: usize, after: usize) {
        let change = after.wrapping_sub(before);
        let (used, loan) = (self.0.used.fetch_add(change, SeqCst), |used: usize| used.saturating_sub(self.0.guaranteed));
        self.0.shared.update(loan(used), loan(used.wrapping_add(change)));
    }

    fn resize(&self, key: u64, before: usize, after: usize) {
        match self.0.share {
            _ if before == after => return,
            Share::All => self.record_total(before, after),
            _ => self.record(&mut self.0.tenants.lock(), key, before, after),
        }
        if after < before && self.has_waiters() {
            self.serve(&mut self.0.tenants.lock());
        }
    }
}

impl Tenants {
    fn held_by(&self, key: u64) -> usize {
        self.held.get(&key).copied().unwrap_or(0)
    }

    fn is_contended(&self, key: u64) -> bool {
        self.is_full || self.waiting.contains_key(&key)
    }

    /// The tenant at this place in the line, and the ticket and size of its oldest request.
    fn request_at(&self, place: usize) -> Option<(u64, u64, usize)> {
        let key = *self.turns.get(place)?;
        self.waiting.get(&key)?.first_key_value().map(|(ticket, request)| (key, *ticket, request.size))
    }

    fn remove(&mut self, key: u64, ticket: u64) -> Option<Request> {
        let requests = self.waiting.get_mut(&key)?;
        let request = requests.remove(&ticket);
        if requests.is_empty() {
            self.waiting.remove(&key);
            self.turns.remove(self.turns.iter().rposition(|other| *other == key)?);
        }
        request
    }
}

/// Withdraws a request on drop, or returns what it was granted but has not collected.
struct Waiter<'a> {
    budget: &'a Budget,
    key: u64,
    ticket: u64,
    granted: oneshot::Receiver<usize>,
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let mut tenants = self.budget.0.tenants.lock();
        tenants.remove(self.key, self.ticket);
        if let Ok(amount) = self.granted.try_recv() {
            self.budget.record(&mut tenants, self.key, amount, 0);
        }
        self.budget.serve(&mut tenants);
    }
}

/// A part of a budget, which is returned on drop.
#[derive(Debug)]
#[must_use]
pub struct Reservation {
    budget: Budget,
    key: u64,
    amount: usize,
    /// The part that is charged only to the shared memory.
    excess: usize,
}

impl Reservation {
    pub const fn size(&self) -> usize {
        self.amount + self.excess
    }

    pub const fn budget(&self) -> &Budget {
        &self.budget
    }

    /// What all other reservations leave of `capacity`.
    pub fn left_of(&self, capacity: usize) -> usize {
        capacity.saturating_sub(self.budget.own_used().saturating_sub(self.amount))
    }

    /// Whether a request is waiting for this memory.
    pub fn is_contended(&self) -> bool {
        self.amount > 0 && self.budget.has_waiters() && self.budget.0.tenants.lock().is_contended(self.key)
    }

    /// Changes the size, even beyond the capacity.
    #[inline]
    pub fn set(&mut self, size: usize) {
        self.update(size, 0);
    }

    /// Changes the size, unless it would grow beyond the budget's maximum or the tenant's share of that. What other budgets have
    /// borrowed does not matter.
    #[must_use]
    pub fn try_set(&mut self, size: usize) -> bool {
        if size > self.amount {
            let mut tenants = self.budget.0.tenants.lock();
            if !self.budget.fits(&tenants, self.key, size - self.amount, self.budget.max()) {
                return false;
            }
            self.budget.record(&mut tenants, self.key, self.amount, size);
            self.amount = size;
        }
        self.set(size);
        true
    }

    /// Charges `size` to the shared memory alone, and leaves the budget to others.
    pub fn overdraw(&mut self, size: usize) {
        self.update(0, size);
    }

    pub fn shrink_to(&mut self, size: usize) {
        self.update(self.amount.min(size), self.excess.min(size.saturating_sub(self.amount)));
    }

    /// Adds another reservation of the same budget and tenant.
    pub fn merge(&mut self, mut other: Self) {
        self.amount += std::mem::take(&mut other.amount);
        self.excess += std::mem::take(&mut other.excess);
    }

    #[inline]
    fn update(&mut self, amount: usize, excess: usize) {
        if amount != self.amount || excess != self.excess {
            self.change(amount, excess);
        }
    }

    fn change(&mut self, amount: usize, excess: usize) {
        self.budget.0.shared.update(std::mem::replace(&mut self.excess, excess), excess);
        self.budget.resize(self.key, std::mem::replace(&mut self.amount, amount), amount);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.set(0);
    }
}
