//! `hqueue shell`: the commands of the command line, a line each, in the original's form or the plain one.
//!
//! `scanner` makes words of a line, `line` tells the two forms apart, `arguments` turns the original's form into the plain one by the
//! table of commands, `parser` hands that to clap. What comes out runs as it does on the command line, over one connection (`session`).

mod arguments;
mod complete;
mod error;
mod history;
mod interactive;
mod line;
mod parser;
mod quotes;
mod runner;
mod scanner;
mod script;
mod terminal;
#[cfg(test)]
mod tests;

use std::io::{self, IsTerminal};

use clap::Args;

use self::runner::Runner;
use crate::connection::Connection;
use crate::failure::Failure;

/// Run commands interactively, from standard input, or with -e.
///
/// The interactive shell has TAB completion and keeps a history in $XDG_STATE_HOME/hqueue/history
/// (~/.local/state/hqueue/history), except for lines with a password. ^C cancels the current line or command; ^D exits.
/// Destructive commands do not ask for confirmation. A script stops at the first failing command, reports its line number and
/// exits with code 1. "help" lists the commands.
#[derive(Args, Debug)]
pub(crate) struct Shell {
    /// Run this command. Can be repeated.
    #[arg(short = 'e', long = "execute", value_name = "COMMAND", allow_hyphen_values = true)]
    commands: Vec<String>,
    #[command(flatten)]
    connection: Connection,
}

impl Shell {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let reads_commands = self.commands.is_empty();
        let runner = Runner::new(self.connection, reads_commands)?;
        if !reads_commands {
            script::given(runner, &self.commands).await
        } else if io::stdin().is_terminal() {
            interactive::run(runner).await
        } else {
            script::standard_input(runner).await
        }
    }
}
