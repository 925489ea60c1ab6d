//! Times `hqueue status QUEUE`. It runs as a process, so that decoding a large answer does not delay the receiver.

use std::net::SocketAddr;
use std::process::Command;
use std::time::{Duration, Instant};

use crate::driver::queue_name;
use crate::failure::Outcome;
use crate::host::Process;
use crate::scenarios::flow::PATIENCE;
use crate::sides::Places;

/// The pause after a failed command. It is a hundredth of the goal, so it hardly adds to the result.
const RETRY: Duration = Duration::from_millis(100);
/// Three calls see the load early, midway and late, and leave most of it undisturbed.
const CALLS: u32 = 3;

/// The time from `since` until the command has succeeded, or [`PATIENCE`] if it has not by then.
pub(super) async fn answered(places: &Places, broker: SocketAddr, since: Instant) -> Outcome<Duration> {
    let succeed = async {
        while !start(places, broker)?.succeeds().await? {
            tokio::time::sleep(RETRY).await;
        }
        Ok(since.elapsed())
    };
    tokio::time::timeout_at((since + PATIENCE).into(), succeed).await.unwrap_or(Ok(PATIENCE))
}

/// The slowest of a few calls that are spread over `period`. Calls whose turn comes after its end are left out.
pub(super) async fn slowest(places: &Places, broker: SocketAddr, period: Duration) -> Outcome<Duration> {
    let began = Instant::now();
    let mut slowest = Duration::ZERO;
    for call in 1..=CALLS {
        tokio::time::sleep_until((began + period * call / (CALLS + 1)).into()).await;
        slowest = slowest.max(answered(places, broker, Instant::now()).await?);
        if began.elapsed() > period {
            break;
        }
    }
    Ok(slowest)
}

fn start(places: &Places, broker: SocketAddr) -> Outcome<Process> {
    let mut command = Command::new(&places.hqueue);
    command.args(["status", &queue_name(0)]).env("HQUEUE_CONNECT", format!("hqueue://{broker}"));
    Process::start_command(command, places.data.join("status.out"))
}
