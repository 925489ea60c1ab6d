//! The limits that apply to a subscription as a whole.

use std::sync::Arc;

use hqueue_delivery::Capacity;
use hqueue_metadata::SubscriptionConfig;
use tokio::time::Instant;

use super::rate::Rates;
use super::wallet::Lender;

#[derive(Debug)]
pub struct Limits {
    batch_messages: u32,
    batch_bytes: usize,
    rates: Option<Box<Rates>>,
}

impl Limits {
    /// `lender` is set in a cluster.
    pub fn new(options: &SubscriptionConfig, lender: Option<Arc<dyn Lender>>, now: Instant) -> Self {
        // A batch holds at most one second of a rate limit.
        let within = |limit: u32, rate: u32| if rate == 0 { limit } else { limit.min(rate) };
        let messages = options.message_interval().map_or(0.0, |interval| interval.as_secs_f64().recip());
        let rates = || Box::new(Rates::new(messages, options.rate_bytes.into(), lender, now));
        Self {
            batch_messages: within(options.batch_messages, options.rate_messages),
            batch_bytes: within(options.batch_bytes, options.rate_bytes) as usize,
            rates: (options.rate_messages > 0 || options.rate_bytes > 0).then(rates),
        }
    }

    /// Reduces the batch that an endpoint would take to what the options allow.
    pub fn restrict(&self, wanted: Capacity) -> Capacity {
        Capacity { messages: wanted.messages.min(self.batch_messages), bytes: wanted.bytes.min(self.batch_bytes), ..wanted }
    }

    /// `None` without a rate limit.
    pub fn rates(&self) -> Option<&Rates> {
        self.rates.as_deref()
    }
}
