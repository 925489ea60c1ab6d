//! What the history of deliveries costs: the same steady load, with the subscribers' default and with `--history none`.

use serde_json::json;

use super::fleet::{self, History};
use super::load::{self, Load, RATE, VALUE_BYTES};
use super::measure::{PARTITIONS, wait_for_arrivals};
use super::receiver::Receiver;
use super::tally::healthy;
use crate::driver::Clock;
use crate::failure::{Failure, Outcome};
use crate::report::{Bound, Figures, Goal, ScenarioReport};
use crate::scenarios::Bench;
use crate::scenarios::rounds::Rounds;
use crate::setting::Durability;
use crate::sides::{Setup, Side};

/// Short measurements keep those of a pair close in time. These messages still span many writes of the history.
const MESSAGES: u64 = 10 * RATE;
const CPU: &str = "CPU ms per s";
const WITH: &str = "history ttl";
const WITHOUT: &str = "history none";
const GOAL: Goal = Goal { side: WITH, figure: CPU, over: Some((WITHOUT, CPU)), bound: Bound::AtMost(1.1) };

pub(super) async fn run(bench: &Bench, endpoints: u32) -> Outcome<ScenarioReport> {
    let name = format!("endpoints, history, {endpoints}");
    let mut rounds = Rounds::of(&name);
    let mut sides = [(WITH, History::Default), (WITHOUT, History::None)];
    for _ in 0..bench.rounds {
        rounds.begin();
        for (side, history) in sides {
            rounds.add(side, measure(bench, endpoints, history).await)?;
        }
        sides.reverse();
    }
    let settings = json!({"endpoints": endpoints, "partitions": PARTITIONS, "rate": RATE, "value_bytes": VALUE_BYTES});
    Ok(ScenarioReport::new(&name, settings, rounds.rounds, rounds.failures, &[GOAL]))
}

async fn measure(bench: &Bench, endpoints: u32, history: History) -> Outcome<Figures> {
    let clock = Clock::start();
    let receiver = Receiver::start(clock, endpoints)?;
    let setup = Setup { durability: Durability::Sync, queues: 1, partitions: PARTITIONS, subscribers: Vec::new() };
    let mut running = Side::Sdk.start(&bench.places, &setup).await?;
    fleet::add_together(running.address, &receiver, endpoints, history).await?;
    let mut load = Load::new(endpoints, clock);
    // Each endpoint's first message opens its connection, which would dilute the difference.
    let warm_up = load.plan(endpoints.into());
    load.put(running.address, &warm_up).await?;

    let before = running.usage()?;
    let stamps = load.plan(bench.puts.unwrap_or(MESSAGES));
    load.put(running.address, &stamps).await?;
    let expected = healthy(&warm_up).chain(healthy(&stamps)).count();
    wait_for_arrivals(&receiver, expected).await;
    let cpu = running.usage()?.since(before).cpu;
    running.check()?;
    let arrived = receiver.tally.lock().arrived();
    if arrived < expected {
        return Err(Failure::Invalid(format!("only {arrived} of {expected} messages have arrived")));
    }
    Ok(Figures::default().with(CPU, 1e3 * cpu.div_duration_f64(load::length(&stamps))))
}
