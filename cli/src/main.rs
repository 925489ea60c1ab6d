//! The `hqueue` binary: reads the command line, runs one command, says how it ended.

mod allocator;
mod check;
mod command;
mod config;
mod confirm;
mod connection;
mod credentials;
mod failure;
mod input;
mod logging;
mod output;
mod progress;
mod shell;
mod signals;
mod table;
mod values;

use std::process::ExitCode;
use std::time::Duration;

use clap::FromArgMatches;

use crate::command::Arguments;
use crate::failure::Failure;

fn main() -> ExitCode {
    let program = table::command_line();
    let matches = match config::expand(&program, table::help_words(std::env::args_os())) {
        Ok(args) => program.get_matches_from(args),
        Err(failure) => return failure.report(),
    };
    let Arguments { command } = Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    if command.is_broker() {
        logging::start_queue();
    }
    let ended = logging::start(command.default_log()).and_then(|()| {
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().map_err(Failure::from)?;
        let ended = runtime.block_on(command.run());
        // A thread may still wait for a line of standard input.
        runtime.shutdown_timeout(Duration::ZERO);
        ended
    });
    let code = ended.map_or_else(Failure::report, |()| ExitCode::SUCCESS);
    logging::flush();
    code
}
