//! The HTTP load generator.

use std::process::Command;

use super::failed;
use crate::failure::Outcome;
use crate::scenarios::Bench;
use crate::sides::Process;

/// Posts `body` for the length of one measurement, or until the process is dropped.
pub(super) fn post(bench: &Bench, url: &str, body: &str, connections: i16) -> Outcome<Process> {
    let script = bench.places.data.join("post.lua");
    let text = format!("wrk.method = 'POST'\nwrk.headers['Content-Type'] = 'application/json'\nwrk.body = [==[{body}]==]\n");
    std::fs::write(&script, text).map_err(failed)?;
    let seconds = (bench.warm_up + bench.time).as_secs() + 2;
    let mut command = Command::new("wrk");
    command.args(["-c", &connections.to_string(), "-d", &seconds.to_string(), "-s"]).arg(script).arg(url);
    Process::start_command(command, bench.places.data.join("wrk.out"))
}
