//! The worker processes of one measurement, and what they have printed.

use std::num::NonZeroU16;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use hqueue::DeliveryOrder;

use super::tally::Tally;
use super::worker::Event;
use crate::failure::{Doing, Failure, Outcome};
use crate::host::{Process, Running};
use crate::scenarios::flow::PATIENCE;
use crate::sides::Places;

/// Workers print their own times, so reading them rarely does not blur the figures.
const POLL: Duration = Duration::from_millis(100);

pub(super) struct Crew<'a> {
    places: &'a Places,
    ordering: DeliveryOrder,
    slots: NonZeroU16,
    /// The output of every worker so far, in the order in which they started.
    outputs: Vec<PathBuf>,
}

impl<'a> Crew<'a> {
    pub(super) const fn new(places: &'a Places, ordering: DeliveryOrder, slots: NonZeroU16) -> Self {
        Self { places, ordering, slots, outputs: Vec::new() }
    }

    /// Starts a worker, and appends it to the broker's clients.
    pub(super) fn add(&mut self, running: &mut Running) -> Outcome<()> {
        let output = self.places.data.join(format!("worker{}.out", self.outputs.len()));
        let mut command = Command::new(&self.places.bench);
        command.args(["worker", "--broker", &running.address.to_string(), "--slots", &self.slots.to_string()]);
        command.args((self.ordering == DeliveryOrder::Key).then_some("--by-key"));
        running.clients.push(Process::start_command(command, output.clone())?);
        self.outputs.push(output);
        Ok(())
    }

    /// The events of each worker, in the order in which the workers started.
    pub(super) fn events(&self) -> Outcome<Vec<Vec<Event>>> {
        let read = |output: &PathBuf| {
            let text = std::fs::read_to_string(output).doing(|| format!("reading {}", output.display()))?;
            Ok(text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect())
        };
        self.outputs.iter().map(read).collect()
    }

    pub(super) fn tally(&self) -> Outcome<Tally> {
        let mut tally = Tally::default();
        self.events()?.into_iter().flatten().for_each(|event| tally.add(event));
        Ok(tally)
    }

    pub(super) async fn wait_for(&self, running: &mut Running, is_done: impl Fn(&Tally) -> bool) -> Outcome<Tally> {
        let deadline = Instant::now() + 2 * PATIENCE;
        loop {
            running.check()?;
            let tally = self.tally()?;
            if is_done(&tally) {
                return Ok(tally);
            }
            if Instant::now() > deadline {
                return Err(Failure::Invalid(format!(
                    "timed out with {} workers and {} finished jobs",
                    tally.attached,
                    tally.finished()
                )));
            }
            tokio::time::sleep(POLL).await;
        }
    }
}
