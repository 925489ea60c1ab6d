//! The numbered endpoints: how each behaves, and its subscriber.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use hqueue::{Filter, HQueue, SubscriberSpec};

use super::failed;
use super::receiver::Receiver;
use crate::driver::queue_name;
use crate::failure::{Failure, Outcome};

/// This allows 30 ms for each of 10,000 subscribers, which is many times the cost of a synced write.
const ADDING_LIMIT: Duration = Duration::from_secs(300);

/// Where adding is not measured, this many subscribers share the commits of the metadata store.
const CONCURRENT_ADDITIONS: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Behaviour {
    Healthy,
    Refuses,
    Hangs,
}

impl Behaviour {
    /// Of every hundred endpoints, five refuse connections and one hangs.
    pub(super) const fn of(endpoint: u32) -> Self {
        match endpoint % 100 {
            10 | 30 | 50 | 70 | 90 => Self::Refuses,
            99 => Self::Hangs,
            _ => Self::Healthy,
        }
    }
}

/// The subscribers' option `--history`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum History {
    Default,
    None,
}

/// The key of an endpoint's messages, which is also the name of its subscriber.
pub(super) fn key(endpoint: u32) -> String {
    format!("c{endpoint}")
}

/// How long it took to add each subscriber.
pub(super) struct Additions(Vec<Duration>);

impl Additions {
    pub(super) fn total(&self) -> Duration {
        self.0.iter().sum()
    }

    /// The time for the last tenth, divided by the time for the first.
    pub(super) fn slowdown(&self) -> f64 {
        let tenth = self.0.len().div_ceil(10);
        let first: Duration = self.0.iter().take(tenth).sum();
        let last: Duration = self.0.iter().rev().take(tenth).sum();
        last.div_duration_f64(first)
    }
}

/// Adds one subscriber after another, as customers would sign up.
pub(super) async fn add(broker: SocketAddr, receiver: &Receiver, endpoints: u32) -> Outcome<Additions> {
    let client = HQueue::connect(&format!("hqueue://{broker}")).await.map_err(failed)?;
    let deadline = Instant::now() + ADDING_LIMIT;
    let mut times = Vec::new();
    for endpoint in 0..endpoints {
        let began = Instant::now();
        if began > deadline {
            return Err(Failure::Invalid(format!("only {endpoint} subscribers were added within {ADDING_LIMIT:?}")));
        }
        add_one(&client, receiver, endpoint, History::Default).await?;
        times.push(began.elapsed());
    }
    Ok(Additions(times))
}

pub(super) async fn add_together(broker: SocketAddr, receiver: &Receiver, endpoints: u32, history: History) -> Outcome<()> {
    let add_share = |first| async move {
        let client = HQueue::connect(&format!("hqueue://{broker}")).await.map_err(failed)?;
        for endpoint in (0..endpoints).skip(first).step_by(CONCURRENT_ADDITIONS) {
            add_one(&client, receiver, endpoint, history).await?;
        }
        Ok::<_, Failure>(())
    };
    try_join_all((0..CONCURRENT_ADDITIONS).map(add_share)).await.map(drop)
}

async fn add_one(client: &HQueue, receiver: &Receiver, endpoint: u32, history: History) -> Outcome<()> {
    let mut spec = SubscriberSpec { name: key(endpoint), addresses: vec![receiver.url(endpoint)], ..SubscriberSpec::default() };
    if history == History::None {
        spec.options.insert("history".to_owned(), "none".to_owned());
    }
    let filter = Filter::default().header("hq-key", key(endpoint));
    // Any 32 digits are the Base64 form of 24 bytes.
    let secrets = [format!("whsec_{endpoint:032}")];
    let added = client.admin().add_filtered_subscriber(&queue_name(0), &spec, &filter, &secrets).await;
    added.map(drop).map_err(|error| Failure::Side(format!("after {endpoint} subscribers: {error}")))
}
