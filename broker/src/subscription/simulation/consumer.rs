//! The simulated transport, and the consumer at its other end.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use hqueue_coordination::BoxFuture;
use hqueue_metadata::SubscriptionConfig;
use hqueue_protocol::endpoint::CallError;
use hqueue_protocol::stored::StoredSlice;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep, timeout};

use super::world::{ConsumerTrouble, Incarnation, LaneName, Misbehavior, Place};
use crate::subscription::outcome::{Outcome, UnclearFailure};
use crate::subscription::transport::{Connector, EndpointSpec, Outgoing, PingError, Transport, Transports, outcome_of};

/// One instance of the consumer. Its address is its number.
#[derive(Debug)]
struct Instance(Incarnation, usize);

impl Transports for Incarnation {
    fn connector(&self, spec: &EndpointSpec, _: &SubscriptionConfig, _: &str, _: &str) -> Arc<dyn Connector> {
        Arc::new(Instance(self.clone(), spec.address.parse().unwrap()))
    }
}

impl Connector for Instance {
    fn transport(self: Arc<Self>) -> Box<dyn Transport> {
        Box::new(SimulatedCaller { broker: self.0.clone(), instance: self.1, thread: None })
    }
}

impl Transport for SimulatedCaller {
    fn send<'a>(&'a mut self, call: &'a Outgoing<'a>) -> BoxFuture<'a, Outcome> {
        Box::pin(async move {
            let slices = call.bodies.upgrade().unwrap().slices.to_vec();
            call.may_free.store(true, Ordering::Release);
            let outcome = outcome_of(self.consume(&slices).await, call.messages, ToString::to_string);
            let state = &mut *self.broker.world.lock();
            if state.has_proxy && !matches!(outcome, Outcome::Consumed(_)) {
                // Through a proxy, an innocent message looks like poison if it fails again after others were accepted.
                let first = slices[0].messages().next().unwrap().unwrap();
                let place = (first.partition, first.id);
                let accepted = state.accepted.values().sum::<u32>();
                if *state.first_failures.entry(place).or_insert(accepted) < accepted && call.messages == 1 {
                    state.blamed.insert(place);
                }
            }
            match outcome {
                _ if !state.has_proxy => outcome,
                Outcome::Unsent(reason) => Outcome::Doubtful { reason, doubt: UnclearFailure::default() },
                Outcome::Doubtful { reason, doubt } => {
                    Outcome::Doubtful { reason, doubt: UnclearFailure { can_ping: false, ..doubt } }
                }
                _ => outcome,
            }
        })
    }

    fn ping(&mut self) -> BoxFuture<'_, Result<bool, PingError>> {
        Box::pin(async move {
            if self.broker.world.lock().has_proxy {
                return Ok(false);
            }
            self.consume(&[]).await.map(|_| true).map_err(|error| PingError { reason: error.to_string(), is_undetected: false })
        })
    }

    fn is_connected(&mut self) -> bool {
        self.thread.is_some() || self.broker.world.lock().has_proxy
    }
}

/// A connection to the consumer.
#[derive(Debug)]
struct SimulatedCaller {
    broker: Incarnation,
    instance: usize,
    thread: Option<OwnedSemaphorePermit>,
}

impl SimulatedCaller {
    async fn consume(&mut self, batch: &[StoredSlice]) -> Result<i32, CallError> {
        let world = &self.broker.world;
        if self.thread.is_none() {
            let threads = Arc::clone(&world.lock().threads);
            let unserved = CallError::Timeout { address: "simulated:1".to_owned(), after: world.call_timeout };
            self.thread = timeout(world.call_timeout, threads.acquire_owned()).await.map_err(|_| unserved)?.ok();
        }
        let places: Vec<Place> =
            batch.iter().flat_map(StoredSlice::messages).map(|m| m.map(|m| (m.partition, m.id)).unwrap()).collect();
        let lanes: HashSet<LaneName> = places.iter().filter_map(|place| Some(world.lock().lanes.get(place)?.0)).collect();
        for lane in lanes.iter().filter(|lane| !self.broker.busy_lanes.lock().unwrap().insert(**lane)) {
            world.lock().note(format!("{lane:?} is in two calls at once"));
        }
        let result = self.handle(&places).await;
        self.broker.busy_lanes.lock().unwrap().retain(|lane| !lanes.contains(lane));
        self.thread.take_if(|_| result.as_ref().is_err_and(|error| !error.is_answer()));
        result
    }

    async fn handle(&self, places: &[Place]) -> Result<i32, CallError> {
        let world = &self.broker.world;
        let address = || "simulated:1".to_owned();
        let mut deaths = world.deaths[self.instance].subscribe();
        let (trouble, is_away, takes) = {
            let mut state = world.lock();
            if places.is_empty() {
                state.empty_calls += 1
            } else {
                state.calls += 1
            }
            state.deliveries += places.len();
            let any_time = Duration::from_millis(state.random.u64(1..60));
            let takes = state.time_per_message.map_or(any_time, |time| time * u32::try_from(places.len()).unwrap());
            let own = state.instances.get(&self.instance).copied();
            *state.calls_to.entry(self.instance).or_default() += usize::from(!places.is_empty());
            (own.unwrap_or(state.trouble), state.away_until[self.instance] > Instant::now(), takes)
        };
        if trouble == ConsumerTrouble::Down || is_away {
            sleep(Duration::from_millis(1)).await;
            return Err(CallError::Connect { address: address(), reason: "connection refused".to_owned() });
        }
        if trouble == ConsumerTrouble::Hangs {
            // A message that hangs alone between two answered pings is charged.
            world.lock().blamed.extend((places.len() == 1).then(|| places[0]));
            sleep(world.call_timeout).await;
            return Err(CallError::Timeout { address: address(), after: world.call_timeout });
        }
        let ended = || CallError::Closed { address: address(), reason: "end of stream".to_owned() };
        tokio::select! {
            biased;
            _ = deaths.changed() => return Err(ended()),
            () = sleep(takes) => {}
        }
        self.broker.alive().await;
        if places.is_empty() {
            return Ok(0);
        }
        let failure = match self.answer(trouble, places) {
            Ok(value) => return Ok(value),
            Err(failure) => failure,
        };
        match failure {
            Misbehavior::MinusOne => Ok(-1),
            Misbehavior::Exception => Err(CallError::Exception { address: address(), text: "it failed".to_owned() }),
            Misbehavior::Breaks => Err(ended()),
            Misbehavior::Dies => {
                {
                    let mut state = world.lock();
                    let away = state.random.u64(0..3000);
                    state.away_until[self.instance] = Instant::now() + Duration::from_millis(away);
                }
                world.deaths[self.instance].send_modify(|deaths| *deaths += 1);
                Err(ended())
            }
            Misbehavior::Hangs => {
                sleep(world.call_timeout.saturating_sub(takes)).await;
                Err(CallError::Timeout { address: address(), after: world.call_timeout })
            }
        }
    }

    fn answer(&self, trouble: ConsumerTrouble, places: &[Place]) -> Result<i32, Misbehavior> {
        let world = &self.broker.world;
        let mut state = world.lock();
        match trouble {
            ConsumerTrouble::FailsAll => {
                state.blamed.extend((places.len() == 1).then(|| places[0]));
                return Err(Misbehavior::MinusOne);
            }
            ConsumerTrouble::Busy => return Ok(-2),
            _ => {}
        }
        let met = state.meets(places);
        let good = met.map_or(places.len(), |(at, _)| at);
        let says_how_far = state.time_per_message.is_none() && state.random.bool();
        match met {
            None if says_how_far && state.random.bool() => {
                // Stops early, of its own accord.
                let k = state.random.usize(1..=good);
                state.accept(&places[..k]);
                Ok(i32::try_from(k).unwrap())
            }
            None => {
                state.accept(places);
                Ok(0)
            }
            Some((at, Some(_) | None)) if at > 0 && says_how_far => {
                state.accept(&places[..at]);
                Ok(i32::try_from(at).unwrap())
            }
            Some((0, None)) => {
                state.blamed.insert(places[0]);
                Ok(-3)
            }
            // It is not the first one: the batch fails.
            Some((_, None)) => Err(Misbehavior::MinusOne),
            Some((_, Some(failure))) => {
                state.blamed.extend((places.len() == 1).then(|| places[0]));
                Err(failure)
            }
        }
    }
}
