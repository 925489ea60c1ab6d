//! The running calls and the offers of each share, ranked so that the best offer is usually found in the first share.

use std::collections::{BTreeMap, BTreeSet};

use smallvec::SmallVec;

use super::ShareOffer;
use crate::lanes::MAX_PASSES;
use crate::tasks::{Share, TaskList};

#[derive(Debug, Default)]
pub(super) struct Ledger {
    accounts: BTreeMap<Share, ShareUsage>,
    /// The shares that have offers. No offer ranks before its share.
    ranking: BTreeSet<(Rank, Share)>,
    running: u32,
    /// Counts the turns that have been granted.
    clock: u64,
}

/// The lowest goes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Precedence {
    rank: Rank,
    key_calls: u32,
    is_in_line: bool,
    since: u64,
}

/// An offer as it compares with the others at the moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ranked {
    pub(super) precedence: Precedence,
    pub(super) partition: i16,
    pub(super) offer: ShareOffer,
}

/// A turn that has been granted, and what the share's account said before it.
#[derive(Clone, Copy, Debug)]
pub(super) struct GrantedTurn {
    share: Share,
    clock: u64,
    previous_turn: u64,
    previous_fresh_turns: u8,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    load: u32,
    last_turn: u64,
}

#[derive(Debug, Default)]
struct ShareUsage {
    /// Its load is the number of its running calls.
    rank: Rank,
    /// How many turns in a row have gone to fresh keys.
    fresh_turns: u8,
    /// Sorted by partition.
    entries: SmallVec<[Entry; 1]>,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    partition: i16,
    key_calls: u32,
    is_fresh: bool,
    /// The clock since which it has waited.
    since: u64,
}

impl Ledger {
    pub(super) const fn clock(&self) -> u64 {
        self.clock
    }

    pub(super) const fn has_calls(&self) -> bool {
        self.running > 0
    }

    /// Adds an offer, or changes one, which then keeps its place in the line.
    pub(super) fn set(&mut self, partition: i16, offer: ShareOffer) {
        let new = Entry { partition, key_calls: offer.key_calls, is_fresh: offer.is_fresh, since: self.clock };
        self.change(offer.share, |account| match account.entry_mut(partition) {
            Some(old) => *old = Entry { since: old.since, ..new },
            None => account.entries.insert(account.index_of(partition), new),
        });
    }

    pub(super) fn remove(&mut self, partition: i16, share: Share) {
        self.change(share, |account| account.entries.retain(|entry| entry.partition != partition));
    }

    pub(super) fn begin_call(&mut self, share: Share) {
        self.running += 1;
        self.change(share, |account| account.rank.load += 1);
    }

    pub(super) fn end_call(&mut self, share: Share) {
        self.running -= 1;
        self.change(share, |account| account.rank.load -= 1);
    }

    pub(super) fn grant(&mut self, granted: Ranked) -> GrantedTurn {
        self.clock += 1;
        let clock = self.clock;
        let share = granted.offer.share;
        self.change(share, |account| {
            let turn =
                GrantedTurn { share, clock, previous_turn: account.rank.last_turn, previous_fresh_turns: account.fresh_turns };
            account.rank.last_turn = clock;
            account.fresh_turns = if granted.offer.is_fresh { account.fresh_turns.saturating_add(1) } else { 0 };
            if let Some(entry) = account.entry_mut(granted.partition) {
                entry.since = clock;
            }
            turn
        })
    }

    /// Returns the share to its place, unless it has had another turn since.
    pub(super) fn give_back(&mut self, turn: GrantedTurn) {
        self.change(turn.share, |account| {
            if account.rank.last_turn == turn.clock {
                account.rank.last_turn = turn.previous_turn;
                account.fresh_turns = turn.previous_fresh_turns;
            }
        });
    }

    /// The best offer for an endpoint with these tasks, among the partitions that have a position. The position decides ties.
    pub(super) fn best(&self, tasks: Option<&TaskList>, position: impl Fn(i16) -> Option<u64>) -> Option<Ranked> {
        let mut best: Option<(Ranked, u64)> = None;
        let order = |(ranked, position): (Ranked, u64)| (ranked.precedence, position, ranked.offer.share);
        for (rank, share) in self.taken(tasks) {
            if best.is_some_and(|(best, _)| best.precedence.rank < rank) {
                break;
            }
            for ranked in self.offers_of(share) {
                if best.is_none_or(|(best, _)| ranked.precedence <= best.precedence)
                    && let Some(position) = position(ranked.partition)
                    && best.is_none_or(|best| order((ranked, position)) < order(best))
                {
                    best = Some((ranked, position));
                }
            }
        }
        best.map(|(best, _)| best)
    }

    /// The best offer of each partition that has one before `limit`.
    pub(super) fn before(&self, limit: Option<Precedence>, tasks: Option<&TaskList>) -> BTreeMap<i16, Ranked> {
        let mut found = BTreeMap::new();
        let shares = self.taken(tasks).take_while(|(rank, _)| limit.is_none_or(|limit| *rank <= limit.rank));
        let offers = shares.flat_map(|(_, share)| self.offers_of(share));
        for ranked in offers.filter(|ranked| limit.is_none_or(|limit| ranked.precedence < limit)) {
            let best = found.entry(ranked.partition).or_insert(ranked);
            *best = std::cmp::min_by_key(*best, ranked, |ranked| (ranked.precedence, ranked.offer.share));
        }
        found
    }

    fn taken(&self, tasks: Option<&TaskList>) -> impl Iterator<Item = (Rank, Share)> {
        self.ranking
            .iter()
            .copied()
            .filter(move |(_, share)| share.task.zip(tasks).is_none_or(|(task, tasks)| tasks.contains_key(&task)))
    }

    fn offers_of(&self, share: Share) -> impl Iterator<Item = Ranked> {
        self.accounts
            .get(&share)
            .into_iter()
            .flat_map(move |account| account.entries.iter().map(move |entry| account.rank(share, *entry)))
    }

    fn change<T>(&mut self, share: Share, change: impl FnOnce(&mut ShareUsage) -> T) -> T {
        let account = self.accounts.entry(share).or_default();
        let listing = |account: &ShareUsage| (!account.entries.is_empty()).then_some((account.rank, share));
        let old = listing(account);
        let result = change(account);
        let new = listing(account);
        if old != new {
            if let Some(old) = old {
                self.ranking.remove(&old);
            }
            self.ranking.extend(new);
        }
        result
    }
}

impl Ranked {
    /// How many slots it gets before the other is due.
    pub(super) fn lead_over(self, other: Self) -> u32 {
        if self.offer.share == other.offer.share {
            return other.offer.key_calls.saturating_sub(self.offer.key_calls);
        }
        other.precedence.rank.load.saturating_sub(self.precedence.rank.load)
    }
}

impl ShareUsage {
    fn index_of(&self, partition: i16) -> usize {
        self.entries.partition_point(|entry| entry.partition < partition)
    }

    fn entry_mut(&mut self, partition: i16) -> Option<&mut Entry> {
        let index = self.index_of(partition);
        self.entries.get_mut(index).filter(|entry| entry.partition == partition)
    }

    fn rank(&self, share: Share, entry: Entry) -> Ranked {
        let Entry { partition, key_calls, is_fresh, since } = entry;
        // The line keeps the same share against the fresh keys of other partitions as against those of its own.
        let is_overdue = self.fresh_turns >= MAX_PASSES && key_calls <= self.rank.load / (u32::from(MAX_PASSES) + 1);
        let precedence = Precedence {
            rank: Rank { load: self.rank.load.max(key_calls), ..self.rank },
            key_calls: if is_overdue { 0 } else { key_calls },
            is_in_line: !is_fresh && !is_overdue,
            since,
        };
        Ranked { precedence, partition, offer: ShareOffer { share, key_calls, is_fresh } }
    }
}
