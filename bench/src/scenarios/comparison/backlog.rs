//! The rate at which slow handlers drain a backlog.

use std::time::{Duration, Instant};

use tokio::time::sleep;

use crate::driver::{Load, Producers, Until};
use crate::failure::{Failure, Outcome};
use crate::report::Figures;
use crate::scenarios::{Bench, flow};
use crate::sides::Live;

/// Lets consumers of a backlog open their connections.
const RAMP_UP: Duration = Duration::from_secs(4);

/// Counts messages as their handlers finish, because one acknowledgement can cover seconds of work.
pub(super) async fn drain(
    bench: &Bench,
    load: &Load,
    handler: Duration,
    live: &Live,
    mut producers: Producers,
) -> Outcome<Figures> {
    let intake = live.intakes.first().ok_or_else(|| Failure::Usage("handlers need a subscriber".to_owned()))?;
    let possible = f64::from(load.partitions) / handler.as_secs_f64();
    let (needed, mut stored) = (possible * (RAMP_UP + bench.time).as_secs_f64() * 1.2, 0);
    while ((stored - intake.handled().min(stored)) as f64) < needed {
        stored += producers.run(Until::Puts(load.partitions.into())).await?.messages;
        if stored as f64 > 10.0 * needed {
            return Err(Failure::Invalid("puts are too slow to build a backlog".to_owned()));
        }
    }
    sleep(RAMP_UP).await;
    let (began, before) = (Instant::now(), intake.handled());
    sleep(bench.time).await;
    let rate = (intake.handled() - before) as f64 / began.elapsed().as_secs_f64();
    // Fails if a message was lost or reordered.
    intake.wait_taken(1, flow::PATIENCE).await?;
    Ok(Figures::default()
        .with("msgs/s", rate)
        .with("% of possible", rate / possible * 100.0)
        .with("repeated", intake.repeated() as f64))
}
