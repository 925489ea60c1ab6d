//! Divides a subscriber's calls among its tasks and its partitions on one broker, under key ordering.
//!
//! Each partition that has work posts a [`Bid`], with an [`Offer`] for each of its ready tasks. A free slot goes to the task with the
//! fewest running calls, and within that to the partition whose next key has the fewest. Ties take turns. If that key has more calls than
//! its task, those count instead, so a customer who floods ten tasks gets one share and not ten.
//!
//! A slot is given away in two steps, because a bid can be incomplete. [`Shares::pick`] prefers a partition that has new messages. That
//! partition reads them, posts its bid again, and asks [`Shares::decide`] whether the call is really its own.

use std::collections::BTreeMap;
use std::time::Duration;

use smallvec::SmallVec;
use tokio::time::Instant;

use crate::lanes::MAX_PASSES;
use crate::tasks::{Grant, Share, TaskList};

/// A partition prepares one call at a time, and free slots are kept for its next ones for this long. That covers a cold read, and is
/// all that a store that hangs takes from the other partitions.
const MAX_PREPARATION: Duration = Duration::from_millis(100);

/// The next call that a partition could make for one share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Offer {
    pub share: Share,
    /// The running calls of the key that has the fewest, whatever their tasks.
    pub key_calls: u32,
    /// One of its keys goes before the line.
    pub is_fresh: bool,
}

/// What a partition could send.
#[derive(Clone, Debug, Default)]
pub struct Bid {
    pub(crate) offers: SmallVec<[Offer; 4]>,
    /// A [`Demand::Look`](crate::Demand::Look) may add offers.
    pub(crate) is_incomplete: bool,
}

/// Whether a partition that has been picked makes the call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Decision {
    /// It has no grant if it has no offer for this endpoint.
    Call(Option<Grant>),
    /// A partition in the queue goes first.
    Yield,
    /// This partition goes first, once it has prepared its present call.
    Await(i16),
}

#[derive(Debug, Default)]
pub struct Shares {
    accounts: BTreeMap<Share, Account>,
    bidders: BTreeMap<i16, Bidder>,
    /// Counts the turns that have been granted.
    clock: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Account {
    running: u32,
    last_turn: u64,
    /// How many turns in a row have gone to fresh keys.
    fresh_turns: u8,
}

#[derive(Debug, Default)]
struct Bidder {
    /// Sorted by share, each with the clock since which it has waited.
    offers: SmallVec<[(Offer, u64); 1]>,
    is_incomplete: bool,
    /// Only the partitions of one queue compete for the same slots.
    queue: usize,
    /// When it was picked, unless it has returned to its queue.
    picked: Option<Instant>,
    /// It gets to complete its bid, and has to yield, at most once for each value of the clock. So some partition always makes a call.
    looked_at: Option<u64>,
    yielded_at: Option<u64>,
}

/// The lowest goes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Precedence {
    Look,
    Offer { load: u32, last_turn: u64, key_calls: u32, is_in_line: bool, since: u64 },
    NoOffer,
}

impl Shares {
    pub fn post(&mut self, partition: i16, mut bid: Bid) {
        let bidder = self.bidders.entry(partition).or_default();
        let since = |share| {
            let index = bidder.offers.binary_search_by_key(&share, |(offer, _)| offer.share).ok()?;
            bidder.offers.get(index).map(|(_, since)| *since)
        };
        bid.offers.sort_unstable_by_key(|offer| offer.share);
        bidder.offers = bid.offers.iter().map(|offer| (*offer, since(offer.share).unwrap_or(self.clock))).collect();
        bidder.is_incomplete = bid.is_incomplete;
    }

    pub fn withdraw(&mut self, partition: i16) {
        self.bidders.remove(&partition);
        self.release_if_idle();
    }

    /// Notes that a partition has joined a queue. Returns true if that ends the preparation of a call.
    pub fn enqueue(&mut self, partition: i16, queue: usize) -> bool {
        let Some(bidder) = self.bidders.get_mut(&partition) else { return false };
        bidder.queue = queue;
        bidder.picked.take().is_some()
    }

    /// Chooses among queued partitions for an endpoint with these tasks. Returns `None` if there are no bids.
    pub fn pick(&mut self, partitions: impl Iterator<Item = i16>, tasks: Option<&TaskList>, now: Instant) -> Option<i16> {
        if self.bidders.is_empty() {
            return None;
        }
        // A partition without a bid has nothing left to send, or another ordering. Either way, it must not stay in the queue.
        let precedence = |partition: &i16| self.bidders.get(partition).map(|bidder| self.precedence(bidder, tasks));
        let partition = partitions.min_by_key(precedence)?;
        if let Some(bidder) = self.bidders.get_mut(&partition) {
            bidder.picked = Some(now);
            bidder.looked_at = Some(self.clock);
        }
        Some(partition)
    }

    /// `free` is the number of free slots, including the one that the partition was picked for.
    pub fn decide(&mut self, partition: i16, tasks: Option<&TaskList>, free: u32, now: Instant) -> Decision {
        let Some(own) = self.bidders.get(&partition) else { return Decision::Call(None) };
        let best = self.best_offer(own, tasks);
        let precedence = best.map_or(Precedence::NoOffer, |(precedence, _)| precedence);
        let may_yield = own.yielded_at != Some(self.clock);
        let mut awaited = None;
        for (&other, rival) in self.bidders.iter().filter(|(other, rival)| **other != partition && rival.queue == own.queue) {
            let better = self.best_offer(rival, tasks).filter(|(theirs, _)| *theirs < precedence);
            // How many slots the rival gets before this partition is due.
            let lead = best.zip(better).map_or(0, |((_, own), (_, theirs))| self.lead(own, theirs));
            let goes_first = better.is_some() || self.needs_look(rival);
            match rival.picked {
                None if may_yield && goes_first && lead.max(1) >= free => {
                    self.bidders.entry(partition).or_default().yielded_at = Some(self.clock);
                    return Decision::Yield;
                }
                // It already has one slot that is not running yet.
                Some(picked) if lead > free && now < picked + MAX_PREPARATION => awaited = Some(other),
                _ => {}
            }
        }
        match awaited {
            Some(other) => Decision::Await(other),
            None => Decision::Call(best.map(|(_, offer)| self.grant(partition, offer))),
        }
    }

    /// Until when slots are kept for a partition that is preparing a call.
    pub fn awaited_until(&self, partition: i16) -> Option<Instant> {
        Some(self.bidders.get(&partition)?.picked? + MAX_PREPARATION)
    }

    pub fn begin_call(&mut self, share: Share) {
        self.accounts.entry(share).or_default().running += 1;
    }

    pub fn end_call(&mut self, share: Share) {
        if let Some(account) = self.accounts.get_mut(&share) {
            account.running -= 1;
        }
        self.release_if_idle();
    }

    fn release_if_idle(&mut self) {
        if self.bidders.is_empty() && self.accounts.values().all(|account| account.running == 0) {
            *self = Self::default();
        }
    }

    fn account(&self, share: Share) -> Account {
        self.accounts.get(&share).copied().unwrap_or_default()
    }

    fn needs_look(&self, bidder: &Bidder) -> bool {
        bidder.is_incomplete && bidder.looked_at != Some(self.clock)
    }

    fn precedence(&self, bidder: &Bidder, tasks: Option<&TaskList>) -> Precedence {
        if self.needs_look(bidder) {
            return Precedence::Look;
        }
        self.best_offer(bidder, tasks).map_or(Precedence::NoOffer, |(precedence, _)| precedence)
    }

    fn best_offer(&self, bidder: &Bidder, tasks: Option<&TaskList>) -> Option<(Precedence, Offer)> {
        let is_taken = |offer: &Offer| offer.share.task.zip(tasks).is_none_or(|(task, tasks)| tasks.contains_key(&task));
        let taken = bidder.offers.iter().filter(|(offer, _)| is_taken(offer));
        let ranked = taken.map(|(offer, since)| (self.account(offer.share).precedence(*offer, *since), *offer));
        ranked.min_by_key(|(precedence, _)| *precedence)
    }

    fn lead(&self, own: Offer, rival: Offer) -> u32 {
        if own.share == rival.share {
            return own.key_calls.saturating_sub(rival.key_calls);
        }
        self.account(own.share).load(own).saturating_sub(self.account(rival.share).load(rival))
    }

    fn grant(&mut self, partition: i16, offer: Offer) -> Grant {
        self.clock += 1;
        let account = self.accounts.entry(offer.share).or_default();
        account.last_turn = self.clock;
        account.fresh_turns = if offer.is_fresh { account.fresh_turns.saturating_add(1) } else { 0 };
        let mut offers = self.bidders.get_mut(&partition).into_iter().flat_map(|bidder| &mut bidder.offers);
        if let Some((_, since)) = offers.find(|(other, _)| other.share == offer.share) {
            *since = self.clock;
        }
        Grant { share: offer.share, partitions: u32::try_from(self.bidders.len()).unwrap_or(u32::MAX) }
    }
}

impl Account {
    fn load(self, offer: Offer) -> u32 {
        self.running.max(offer.key_calls)
    }

    fn precedence(self, offer: Offer, since: u64) -> Precedence {
        // The line keeps the same share against the fresh keys of other partitions as against those of its own.
        let is_overdue = self.fresh_turns >= MAX_PASSES && offer.key_calls <= self.running / (u32::from(MAX_PASSES) + 1);
        Precedence::Offer {
            load: self.load(offer),
            last_turn: self.last_turn,
            key_calls: if is_overdue { 0 } else { offer.key_calls },
            is_in_line: !offer.is_fresh && !is_overdue,
            since,
        }
    }
}
