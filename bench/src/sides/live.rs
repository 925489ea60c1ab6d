//! A side with subscribers that listen to it, whatever its client is.

use std::sync::Arc;
use std::time::Duration;

use super::places::Places;
use super::setup::Setup;
use super::side::Side;
use super::{floor, hqueue, sdk};
use crate::driver::{Admin, Ages, Clock, FrameLink, Intake, Link, Load, Plan, Producers, Receiver, queue_name};
use crate::failure::{Doing, Failure, Outcome};
use crate::host::{Running, calm};
use crate::messages::{Keys, Ledger, PutShape};
use crate::peers::{self, Hearing};
use crate::setting::Durability;

/// What listens, held so that it goes on; it ends when dropped.
#[derive(Debug)]
enum Ear {
    Port { _receiver: Receiver },
    Client { _client: Hearing },
}

/// A side that runs, and its subscribers.
#[derive(Debug)]
pub struct Live {
    side: Side,
    /// One a subscriber.
    pub intakes: Vec<Arc<Intake>>,
    ears: Vec<Ear>,
    pub running: Running,
    clock: Clock,
    /// The queues that were added last.
    keys: Option<Keys>,
}

impl Live {
    pub async fn start(side: Side, places: &Places, plan: &Plan) -> Outcome<Self> {
        Self::start_with_handler(side, places, plan, None).await
    }

    /// `handler` is the time that the consumer spends on each message.
    pub(crate) async fn start_with_handler(side: Side, places: &Places, plan: &Plan, handler: Option<Duration>) -> Outcome<Self> {
        Self::start_on(side, places, plan, handler, None).await
    }

    pub(crate) async fn start_on_postgres(places: &Places, plan: &Plan, url: &str) -> Outcome<Self> {
        Self::start_on(Side::HQueue, places, plan, None, Some(url)).await
    }

    async fn start_on(
        side: Side,
        places: &Places,
        plan: &Plan,
        handler: Option<Duration>,
        postgres: Option<&str>,
    ) -> Outcome<Self> {
        calm::disk(&places.data)?;
        if plan.ages == Ages::Every {
            calm::memory().await;
        }
        let clock = Clock::start();
        let (producers, partitions) = (plan.load.producers as usize, usize::from(plan.load.all_partitions()));
        let intake = || Arc::new(Intake::new(Ledger::new(producers, partitions), clock, plan.ages).with_handler(handler));
        let intakes: Vec<_> = std::iter::repeat_with(intake).take(plan.subscribers).collect();
        let mut setup = Setup {
            durability: plan.durability,
            queues: plan.load.queues,
            partitions: plan.load.partitions,
            subscribers: Vec::new(),
        };
        let mut ears = Vec::new();
        let running = match side {
            Side::Peer(peer) => {
                let (running, hearing) = peers::start(peer, &places.installed, &places.data, plan, &intakes).await?;
                ears.extend(hearing.into_iter().map(|client| Ear::Client { _client: client }));
                running
            }
            Side::Sdk => {
                let running = side.start(places, &setup).await?;
                for (number, intake) in intakes.iter().enumerate() {
                    ears.push(Ear::Client { _client: sdk::consume(running.address, 0..plan.load.queues, number, intake).await? });
                }
                running
            }
            Side::Floor | Side::HQueue | Side::Other | Side::InHBase => {
                for intake in &intakes {
                    let receiver = Receiver::listen_for(Arc::clone(intake), plan.endpoints, side.dialect()).await?;
                    setup.subscribers.push(receiver.addresses().to_vec());
                    ears.push(Ear::Port { _receiver: receiver });
                }
                match postgres {
                    Some(url) => hqueue::start_on_postgres(places, &setup, url).await?,
                    None => side.start(places, &setup).await?,
                }
            }
        };
        Ok(Self { side, intakes, ears, running, clock, keys: None })
    }

    /// Starts a side without queues. Both builds of HQueue are driven through the SDK.
    pub(crate) async fn start_empty(side: Side, places: &Places, durability: Durability) -> Outcome<Self> {
        let (mut side, mut places) = (side, places.clone());
        if let (Side::Other, Some(other)) = (side, places.other.take()) {
            (side, places.hqueue, places.data) = (Side::Sdk, other, places.data.join("other"));
            std::fs::create_dir_all(&places.data).doing(|| format!("making {}", places.data.display()))?;
        }
        let load = Load { queues: 0, partitions: 0, producers: 0, in_flight: 0, shape: PutShape { messages: 0, value_bytes: 0 } };
        let plan = Plan { durability, load, subscribers: 0, endpoints: 0, ages: Ages::Every };
        Self::start(side, &places, &plan).await
    }

    /// Creates new queues for a plan, with one subscriber. Later producers and measurements use them.
    pub(crate) async fn add_queues(&mut self, plan: &Plan, is_keyed: bool, handler: Option<Duration>) -> Outcome<()> {
        let (address, partitions) = (self.running.address, plan.load.partitions);
        let first = self.keys.as_ref().map_or(0, |keys| keys.queues.end);
        let queues = first..first + plan.load.queues;
        self.keys = Some(if is_keyed { Keys::new(queues.clone(), partitions) } else { Keys::none(queues.clone()) });
        let ledger = Ledger::new(plan.load.producers as usize, plan.load.all_partitions().into());
        let intake = Arc::new(Intake::new(ledger, self.clock, plan.ages).with_handler(handler));
        let client = if let Side::Peer(peer) = self.side {
            peers::add_queues(peer, address, queues, plan, &intake).await
        } else {
            let mut admin = Admin::connect(address).await?;
            for queue in queues.clone() {
                admin.create_queue(&queue_name(queue), partitions).await?;
            }
            sdk::consume(address, queues, 0, &intake).await
        };
        let client = self.explained(client)?;
        self.ears.push(Ear::Client { _client: client });
        self.intakes = vec![intake];
        Ok(())
    }

    pub(crate) fn stop_consumers(&mut self) {
        self.ears.clear();
    }

    /// What a process of the side has said at its end, instead of what went wrong because of that.
    pub fn explained<T>(&mut self, outcome: Outcome<T>) -> Outcome<T> {
        outcome.or_else(|failure| self.running.check().and(Err(failure)))
    }

    #[must_use]
    pub const fn clock(&self) -> Clock {
        self.clock
    }

    /// Connects the producers of a load.
    pub async fn producers(&self, load: &Load) -> Outcome<Producers> {
        Ok(Producers::over(self.links(load, None).await?, load, self.clock))
    }

    /// Messages that the first subscriber has acknowledged.
    pub(crate) fn taken(&self) -> u64 {
        self.intakes.first().map_or(0, |intake| intake.taken())
    }

    /// When the last message was acknowledged. A listener returns before the SDK replies, so for the SDK the broker is asked.
    pub(crate) async fn acknowledged_ns(&self) -> Outcome<u64> {
        if self.side == Side::Sdk {
            sdk::wait_acknowledged(self.running.address).await?;
            return Ok(self.clock.now_ns());
        }
        Ok(self.intakes.iter().map(|intake| intake.answered_ns()).max().unwrap_or(0))
    }

    /// The producer settings that are worth comparing. HQueue always runs with its defaults.
    pub(crate) fn settings(&self, load: &Load) -> Outcome<&'static [&'static str]> {
        if let Side::Peer(peer) = self.side { peers::settings(peer, load) } else { Ok(&[]) }
    }

    pub(crate) async fn links(&self, load: &Load, setting: Option<&'static str>) -> Outcome<Vec<Box<dyn Link>>> {
        let mut links: Vec<Box<dyn Link>> = Vec::new();
        for _ in 0..load.producers {
            links.push(match (self.side, self.keys.clone()) {
                (Side::Peer(peer), Some(keys)) => peers::connect_keyed(peer, self.running.address, load, keys, setting).await?,
                (Side::Peer(peer), None) => peers::connect(peer, &self.running, load, setting).await?,
                (Side::Sdk, keys) => sdk::connect(self.running.address, load, keys).await?,
                (side, _) => Box::new(FrameLink::connect(self.running.address, side.dialect(), load).await?),
            });
        }
        Ok(links)
    }
}

impl Side {
    /// Starts a side that is driven by frames, with the subscribers of the setup.
    pub async fn start(self, places: &Places, setup: &Setup) -> Outcome<Running> {
        match self {
            Self::Floor => floor::start(places, setup).await,
            Self::HQueue | Self::Sdk => hqueue::start_with(places, &places.hqueue, setup).await,
            Self::Other => hqueue::start_with(places, places.other.as_ref().unwrap_or(&places.hqueue), setup).await,
            Self::InHBase => hqueue::start_in_hbase(places, setup).await,
            Self::Peer(peer) => Err(Failure::Usage(format!("{} has a client of its own", peer.name()))),
        }
    }
}
