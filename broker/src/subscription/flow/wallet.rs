//! How the brokers of a cluster share one rate limit.
//!
//! One owner of the queue, the *lender*, keeps the subscription's token buckets. Every owner, including that one, borrows tokens from it
//! into a wallet, from which its senders draw. So a broker that has the only backlog gets the whole rate.
//!
//! The lender answers at once. If its buckets are empty, it goes into debt and says when the loan may be used. A broker waits for one
//! loan at a time, so busy brokers take turns however many senders each has.

use std::fmt::Debug;
use std::time::Duration;

use hqueue_coordination::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

/// A bucket holds the tokens of one second. If a wallet kept its own for longer, idle brokers would each save up a burst.
const LIFETIME: Duration = Duration::from_secs(1);

/// Tokens for messages and for bytes.
pub type Amounts = [f64; 2];

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Loan {
    pub amounts: Amounts,
    /// How long the borrower has to wait before it uses them.
    pub wait: Duration,
}

/// Where a broker gets its next tokens.
#[derive(Clone, Copy, Debug)]
pub enum Supply {
    Lent(Loan),
    /// From its own buckets, at the rate divided by this. That is 1 for the lender, and the number of owners if the lender does not answer.
    Own {
        divisor: u32,
    },
}

pub trait Lender: Debug + Send + Sync {
    /// Asks for at least these tokens.
    fn request(&self, missing: Amounts) -> BoxFuture<'_, Supply>;
}

#[derive(Debug)]
pub(super) struct Wallet {
    /// Negative after a message that was larger than its tokens.
    pub(super) tokens: Amounts,
    expires: Instant,
    /// A loan that may not be used yet.
    next: Option<(Instant, Amounts)>,
}

impl Wallet {
    pub(super) const fn new(now: Instant) -> Self {
        Self { tokens: [0.0; 2], expires: now, next: None }
    }

    pub(super) fn accept(&mut self, loan: Loan, now: Instant) {
        let due = now + loan.wait;
        self.next = Some((due, loan.amounts));
        self.expires = due + LIFETIME;
    }

    /// Adds a loan that is due and drops expired tokens. Returns how long the next loan takes, if there is one.
    pub(super) fn advance(&mut self, now: Instant) -> Option<Duration> {
        if let Some((_, amounts)) = self.next.take_if(|(due, _)| *due <= now) {
            for (tokens, amount) in self.tokens.iter_mut().zip(amounts) {
                *tokens += amount;
            }
        }
        if now >= self.expires {
            self.tokens = self.tokens.map(|tokens| tokens.min(0.0));
        }
        self.next.map(|(due, _)| due - now)
    }
}
