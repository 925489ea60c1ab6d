//! Divides a subscriber's calls among its tasks and its partitions on one broker, under key ordering.
//!
//! Each partition that has work posts a [`Bid`], with a [`ShareOffer`] for each of its ready tasks. A free slot goes to the task with the
//! fewest running calls, and within that to the partition whose next key has the fewest. Ties take turns. If that key has more calls than
//! its task, those count instead, so a customer who floods ten tasks gets one share and not ten.
//!
//! A slot is given away in two steps, because a bid can be incomplete. [`Shares::pick`] prefers a partition that has new messages. That
//! partition reads them, posts its bid again, and asks [`Shares::decide`] whether the call is really its own.

mod bid;
mod ledger;

use std::collections::BTreeMap;
use std::time::Duration;

use smallvec::SmallVec;
use tokio::time::Instant;

use self::bid::Receipt;
pub use self::bid::{Bid, LastBid, Supply};
use self::ledger::{GrantedTurn, Ledger};
use crate::tasks::{Grant, Share, TaskList};

/// A partition prepares one call at a time, and free slots are kept for its next ones for this long. That covers a cold read, and is
/// all that a store that hangs takes from the other partitions.
const MAX_PREPARATION: Duration = Duration::from_millis(100);

/// The next call that a partition could make for one share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareOffer {
    pub share: Share,
    /// The running calls of the key that has the fewest, whatever their tasks.
    pub key_calls: u32,
    /// One of its keys goes before the line.
    pub is_fresh: bool,
}

/// Whether a partition that has been picked makes the call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
    ledger: Ledger,
    bidders: BTreeMap<i16, Bidder>,
    /// Numbers the candidates of all picks, so that those of earlier ones need not be unmarked.
    positions: u64,
    last_receipt: Receipt,
}

#[derive(Debug, Default)]
struct Bidder {
    /// What the ledger has of it, sorted by share.
    offers: SmallVec<[ShareOffer; 4]>,
    /// That of the bid from which the offers are.
    receipt: Option<Receipt>,
    is_incomplete: bool,
    /// Only the partitions of one queue compete for the same slots.
    queue: usize,
    /// Its number in the last pick that considered it.
    position: u64,
    /// When it was picked, unless it has returned to its queue.
    picked: Option<Instant>,
    /// It gets to complete its bid, and has to yield, at most once for each value of the clock. So some partition always makes a call.
    looked_at: Option<u64>,
    yielded_at: Option<u64>,
    last_turn: Option<GrantedTurn>,
}

impl Shares {
    pub fn post(&mut self, partition: i16, mut bid: Bid<'_>) {
        let bidder = self.bidders.entry(partition).or_default();
        self.last_receipt.0 += 1;
        for share in bid.replace((bidder.receipt, &bidder.offers), self.last_receipt) {
            let place = bidder.offers.binary_search_by_key(&share, |offer| offer.share);
            match (place, bid.offer(share)) {
                (Ok(index), Some(offer)) => {
                    if let Some(posted) = bidder.offers.get_mut(index).filter(|posted| **posted != offer) {
                        *posted = offer;
                        self.ledger.set(partition, offer);
                    }
                }
                (Ok(index), None) => {
                    bidder.offers.remove(index);
                    self.ledger.remove(partition, share);
                }
                (Err(index), Some(offer)) => {
                    bidder.offers.insert(index, offer);
                    self.ledger.set(partition, offer);
                }
                (Err(_), None) => {}
            }
        }
        bidder.receipt = Some(self.last_receipt);
        bidder.is_incomplete = bid.is_incomplete;
        #[cfg(any(test, feature = "checks"))]
        assert_eq!(*bidder.offers, bid.offers(), "a change of an offer was missed");
    }

    pub fn withdraw(&mut self, partition: i16) {
        for offer in self.bidders.remove(&partition).into_iter().flat_map(|bidder| bidder.offers) {
            self.ledger.remove(partition, offer.share);
        }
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
        let partition = self.first_of(partitions, tasks)?;
        if let Some(bidder) = self.bidders.get_mut(&partition) {
            bidder.picked = Some(now);
            bidder.looked_at = Some(self.ledger.clock());
        }
        Some(partition)
    }

    /// `free` is the number of free slots, including the one that the partition was picked for.
    pub fn decide(&mut self, partition: i16, tasks: Option<&TaskList>, free: u32, now: Instant) -> Decision {
        let Some(own) = self.bidders.get(&partition) else { return Decision::Call(None) };
        let best = self.ledger.best(tasks, |other| (other == partition).then_some(0));
        let ahead = self.ledger.before(best.map(|best| best.precedence), tasks);
        let may_yield = own.yielded_at != Some(self.ledger.clock());
        let mut awaited = None;
        for (&other, rival) in self.bidders.iter().filter(|(other, rival)| **other != partition && rival.queue == own.queue) {
            let better = ahead.get(&other);
            let lead = best.zip(better).map_or(0, |(own, theirs)| theirs.lead_over(own));
            let goes_first = better.is_some() || rival.needs_look(self.ledger.clock());
            match rival.picked {
                None if may_yield && goes_first && lead.max(1) >= free => {
                    self.bidders.entry(partition).or_default().yielded_at = Some(self.ledger.clock());
                    return Decision::Yield;
                }
                // It already has one slot that is not running yet.
                Some(picked) if lead > free && now < picked + MAX_PREPARATION => awaited = Some(other),
                _ => {}
            }
        }
        if let Some(other) = awaited {
            return Decision::Await(other);
        }
        let Some(best) = best else { return Decision::Call(None) };
        self.bidders.entry(partition).or_default().last_turn = Some(self.ledger.grant(best));
        let partitions = u32::try_from(self.bidders.len()).unwrap_or(u32::MAX);
        Decision::Call(Some(Grant { share: best.offer.share, partitions }))
    }

    /// Undoes a partition's last grant, for which it could make no call. It has to withdraw next, or it would be picked again at once.
    pub fn give_back(&mut self, partition: i16) {
        if let Some(turn) = self.bidders.get_mut(&partition).and_then(|bidder| bidder.last_turn.take()) {
            self.ledger.give_back(turn);
        }
    }

    /// Until when slots are kept for a partition that is preparing a call.
    pub fn awaited_until(&self, partition: i16) -> Option<Instant> {
        Some(self.bidders.get(&partition)?.picked? + MAX_PREPARATION)
    }

    pub fn begin_call(&mut self, share: Share) {
        self.ledger.begin_call(share);
    }

    pub fn end_call(&mut self, share: Share) {
        self.ledger.end_call(share);
        self.release_if_idle();
    }

    fn release_if_idle(&mut self) {
        if self.bidders.is_empty() && !self.ledger.has_calls() {
            *self = Self { last_receipt: self.last_receipt, ..Self::default() };
        }
    }

    fn first_of(&mut self, partitions: impl Iterator<Item = i16>, tasks: Option<&TaskList>) -> Option<i16> {
        let mut first = None;
        let mut looking = None;
        let start = self.positions;
        for partition in partitions {
            // A partition without a bid has nothing left to send, or another ordering. Either way, it must not stay in the queue.
            let Some(bidder) = self.bidders.get_mut(&partition) else { return Some(partition) };
            self.positions += 1;
            bidder.position = self.positions;
            first = first.or(Some(partition));
            looking = looking.or(bidder.needs_look(self.ledger.clock()).then_some(partition));
        }
        if looking.is_some() || self.positions <= start + 1 {
            return looking.or(first);
        }
        let position = |partition| Some(self.bidders.get(&partition)?.position).filter(|position| *position > start);
        self.ledger.best(tasks, position).map(|best| best.partition).or(first)
    }
}

impl Bidder {
    fn needs_look(&self, clock: u64) -> bool {
        self.is_incomplete && self.looked_at != Some(clock)
    }
}
