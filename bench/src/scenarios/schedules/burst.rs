//! Releases one schedule per customer at the same moment, while another queue takes puts.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use hqueue::{HQueue, PublishOptions};
use tokio::time::sleep;

use super::{IN_FLIGHT, Rig, failed};
use crate::driver::Latencies;
use crate::failure::{Failure, Outcome};
use crate::report::Figures;
use crate::scenarios::Bench;
use crate::sides::queue_name;

pub(super) const RELEASED: &str = "released s";

/// The time that is set aside for declaring each schedule, several times what it takes.
const DECLARING: Duration = Duration::from_micros(200);
const POLL: Duration = Duration::from_millis(50);
const PATIENCE: Duration = Duration::from_secs(45);

pub(super) async fn measure(bench: &Bench, schedules: u64) -> Outcome<Figures> {
    let mut rig = Rig::start(bench).await?;
    let declared = SystemTime::now() + DECLARING.mul_f64(schedules as f64) + Duration::from_secs(2);
    let minute = declared.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs().div_ceil(60);
    let due = UNIX_EPOCH + Duration::from_secs(minute * 60);
    let hourly = PublishOptions::new().name("digest").cron(format!("{} * * * *", minute % 60)).time_zone("Europe/Berlin");
    let began = Instant::now();
    rig.put_all(0..schedules, IN_FLIGHT, |_| hourly.clone().deliver_at(due)).await?;
    let declared_per_second = schedules as f64 / began.elapsed().as_secs_f64();

    let wait = due.duration_since(SystemTime::now()).map_err(|_| Failure::Invalid("declaring took too long".to_owned()))?;
    let due = Instant::now() + wait;
    sleep(wait.saturating_sub(Duration::from_secs(2))).await;
    let neighbour = rig.connect().await?;
    let mut before = Latencies::default();
    while Instant::now() < due {
        put_elsewhere(&neighbour, &mut before).await?;
    }
    let mut during = Latencies::default();
    let keep_putting = async {
        loop {
            put_elsewhere(&neighbour, &mut during).await?;
        }
    };
    let peak_bytes = tokio::select! {
        released = wait_until_released(&mut rig, schedules) => released,
        failure = keep_putting => failure,
    }?;
    let p99_ms = |latencies: &mut Latencies| latencies.percentile_us(99.0).map(|us| us / 1e3);
    Ok(Figures::default()
        .with(RELEASED, due.elapsed().as_secs_f64())
        .with("peak RSS MiB", peak_bytes as f64 / f64::from(1 << 20))
        .maybe("other queue p99 before ms", p99_ms(&mut before))
        .maybe("other queue p99 during ms", p99_ms(&mut during))
        .with("declared/s", declared_per_second))
}

async fn put_elsewhere(client: &HQueue, latencies: &mut Latencies) -> Outcome<()> {
    let began = Instant::now();
    client.queue(&queue_name(1)).map_err(failed)?.put("t", "v").await.map_err(failed)?;
    latencies.note(began.elapsed().as_nanos().try_into().unwrap_or(u64::MAX));
    Ok(())
}

/// Returns the highest resident memory that was seen.
async fn wait_until_released(rig: &mut Rig, schedules: u64) -> Outcome<u64> {
    let admin = rig.connect().await?.admin();
    let began = Instant::now();
    let mut peak_bytes = 0;
    loop {
        sleep(POLL).await;
        peak_bytes = peak_bytes.max(rig.running.usage()?.resident_bytes);
        let status = admin.queue_status(&queue_name(0)).await.map_err(failed)?;
        let released: u64 = status.partitions.iter().map(|partition| partition.messages.unsigned_abs()).sum();
        let pending = status.schedules.unsigned_abs();
        if (released, pending) == (schedules, schedules) {
            return Ok(peak_bytes);
        }
        if released > schedules || began.elapsed() > PATIENCE {
            return Err(Failure::Invalid(format!(
                "of {schedules} schedules, {released} were released and {pending} are pending"
            )));
        }
    }
}
