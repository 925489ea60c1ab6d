//! The `hqueue` binary: reads the command line, runs one command, says how it ended.

mod allocator;
mod check;
mod command;
mod config;
mod confirm;
mod connection;
mod credentials;
mod definitions;
mod failure;
mod input;
mod logging;
mod output;
mod paths;
mod progress;
mod reload;
mod secrets;
mod session;
mod shell;
mod signals;
mod stderr;
mod stdout;
mod table;
mod text_file;
mod typography;
mod values;

use std::process::ExitCode;
use std::time::Duration;

use clap::FromArgMatches;
use clap::error::{ContextKind, ContextValue};
use hqueue_protocol::text::sanitized;

use crate::command::{Arguments, Invocation};
use crate::failure::Failure;

/// Replaces clap's suggestion, which goes by spelling, if the table knows what the unknown command stands for.
fn suggest_commands(error: &mut clap::Error) {
    let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand) else { return };
    // An unknown action, as in `hqueue auth revoke`, is not about jobs.
    if std::env::args_os().nth(1).is_none_or(|command| command != word.as_str()) {
        return;
    }
    let Some(tips) = table::suggestions(word, "hqueue ") else { return };
    error.remove(ContextKind::SuggestedSubcommand);
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips.into_iter().map(Into::into).collect()));
}

/// A usage error quotes the argument, which may be huge or hold control characters.
fn exit_with(mut error: clap::Error) -> ! {
    suggest_commands(&mut error);
    for kind in [ContextKind::InvalidValue, ContextKind::InvalidArg, ContextKind::InvalidSubcommand] {
        if let Some(ContextValue::String(text)) = error.get(kind) {
            let text = sanitized(text, 200);
            error.insert(kind, ContextValue::String(text));
        }
    }
    error.exit()
}

async fn run(invocation: Invocation) -> Result<(), Failure> {
    match invocation {
        Invocation::Command(command) => command.run().await,
        Invocation::Shell(arguments) => shell::run(arguments).await,
        Invocation::Completions(command) => command.run(table::command_line()),
        Invocation::Man(command) => command.run(table::command_line()),
    }
}

fn main() -> ExitCode {
    let program = table::command_line();
    config::warn_about_mistyped_variables(&program);
    let args = table::help_words(std::env::args_os());
    let matches = match typography::check_arguments(&program, &args).and_then(|()| config::expand(&program, args)) {
        Ok(args) => program.try_get_matches_from(args).unwrap_or_else(|error| exit_with(error)),
        Err(failure) => return failure.report(),
    };
    let Arguments { invocation } = Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    if invocation.is_broker() {
        config::warn_about_ignored_variables(&table::command_line(), &matches);
        stderr::start_queue();
    }
    let ended = logging::start(invocation.default_log()).and_then(|()| {
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().map_err(Failure::from)?;
        let ended = runtime.block_on(run(invocation));
        // A thread may still wait for a line of standard input.
        runtime.shutdown_timeout(Duration::ZERO);
        ended
    });
    let code = ended.map_or_else(Failure::report, |()| ExitCode::SUCCESS);
    stderr::flush();
    code
}
