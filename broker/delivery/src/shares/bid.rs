//! What a partition could send, and which of its offers may differ from those that it has posted.
//!
//! A partition bids several times for each job, and a job changes only one or two of its pools. So a bid is not a list of offers, but a
//! view of the lanes, from which [`Shares`](super::Shares) revises the offers that it has.

use smallvec::SmallVec;

use super::ShareOffer;
use crate::fail::RetryState;
use crate::lanes::{ChangedPools, Classes, Lanes};
use crate::tasks::{Share, TopicId};

/// What a partition could send.
#[derive(Debug)]
pub struct Bid<'a> {
    ordinary: Supply<'a>,
    redriven: Option<Supply<'a>>,
    /// The ordinary pools that have changed since the bid with the receipt `previous`.
    changed: ChangedPools,
    previous: Option<Receipt>,
    last: &'a mut LastBid,
    /// A [`Demand::Look`](crate::Demand::Look) may add offers.
    pub(super) is_incomplete: bool,
}

/// A set of lanes, and the throttles that apply to it.
#[derive(Clone, Copy, Debug)]
pub struct Supply<'a> {
    pub lanes: &'a Lanes,
    pub retry: &'a RetryState,
}

/// Identifies a bid that was posted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Receipt(pub(super) u64);

/// What a partition remembers of its last bid.
#[derive(Debug, Default)]
pub struct LastBid {
    /// `None` if it was not posted.
    receipt: Option<Receipt>,
    /// The classes that were open to the tasks without a throttle of their own.
    open: Classes,
    /// The shares whose changes are not tracked: those of failing tasks, whose throttles open with time, and those of redrives.
    untracked: Vec<Share>,
}

impl LastBid {
    /// There are usually none, and appending an empty slice still calls `memmove` and `memcpy`.
    #[inline]
    fn add_untracked(&self, shares: &mut SmallVec<[Share; 8]>) {
        if !self.untracked.is_empty() {
            shares.extend_from_slice(&self.untracked);
        }
    }
}

impl<'a> Bid<'a> {
    pub(crate) const fn new(
        ordinary: Supply<'a>,
        redriven: Option<Supply<'a>>,
        changed: ChangedPools,
        is_incomplete: bool,
        last: &'a mut LastBid,
    ) -> Self {
        Self { ordinary, redriven, changed, previous: last.receipt.take(), last, is_incomplete }
    }

    /// Notes that this bid is posted under `receipt`. Returns, in order, the shares in which it may differ from the `posted` offers.
    pub(super) fn replace(&mut self, posted: (Option<Receipt>, &[ShareOffer]), receipt: Receipt) -> SmallVec<[Share; 8]> {
        let (posted_receipt, posted_offers) = posted;
        let Supply { lanes, retry } = self.ordinary;
        let ordinary = |task| Share { task, is_redrive: false };
        let open = retry.outages().open_to_healthy_tasks(lanes.rules().now);
        let is_continued = self.previous.is_some() && self.previous == posted_receipt && open == self.last.open;
        let mut shares = SmallVec::new();
        if let Some(topics) = self.changed.topics().filter(|_| is_continued) {
            shares.push(ordinary(None));
            shares.extend(topics.iter().copied().map(Some).map(ordinary));
            self.last.add_untracked(&mut shares);
        } else {
            shares.extend(self.ordinary.pools().map(ordinary));
            shares.extend(posted_offers.iter().map(|offer| offer.share));
        }
        self.last.receipt = Some(receipt);
        self.last.open = open;
        self.last.untracked.clear();
        if retry.outages().has_failing_tasks() {
            self.last.untracked.extend(retry.outages().failing_tasks().map(Some).map(ordinary));
        }
        if let Some(redriven) = self.redriven {
            self.last.untracked.extend(redriven.pools().map(|task| Share { task, is_redrive: true }));
        }
        self.last.add_untracked(&mut shares);
        shares.sort_unstable();
        shares.dedup();
        shares
    }

    /// Returns `None` if the share has no lane that could be sent now.
    pub(super) fn offer(&self, share: Share) -> Option<ShareOffer> {
        let Supply { lanes, retry } = if share.is_redrive { self.redriven? } else { self.ordinary };
        let is_offered = match share.task {
            Some(task) => lanes.roster().why_unserved(task).is_none(),
            // These lanes have yet to learn their tasks.
            None => share.is_redrive || !lanes.is_sorted_by_task(),
        };
        let pool = lanes.index().pool(share.task).filter(|_| is_offered)?;
        let ready = pool.readiness(retry.open_classes(share.task, lanes.rules().now))?;
        Some(ShareOffer { share, key_calls: ready.key_calls, is_fresh: ready.is_fresh })
    }

    /// All its offers, sorted by share.
    #[cfg(any(test, feature = "checks"))]
    pub(super) fn offers(&self) -> Vec<ShareOffer> {
        let ordinary = self.ordinary.pools().map(|task| Share { task, is_redrive: false });
        let redriven = self.redriven.into_iter().flat_map(Supply::pools).map(|task| Share { task, is_redrive: true });
        let mut offers: Vec<_> = ordinary.chain(redriven).filter_map(|share| self.offer(share)).collect();
        offers.sort_unstable_by_key(|offer| offer.share);
        offers
    }
}

impl Supply<'_> {
    fn pools(self) -> impl Iterator<Item = Option<TopicId>> {
        [None].into_iter().chain(self.lanes.index().topics().iter().map(|waiting| Some(waiting.topic.id)))
    }
}
