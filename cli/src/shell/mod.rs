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

use self::runner::Runner;
use crate::command::shell::Shell;
use crate::failure::Failure;

pub(crate) async fn run(Shell { commands, connection }: Shell) -> Result<(), Failure> {
    let reads_commands = commands.is_empty();
    let runner = Runner::new(connection, reads_commands)?;
    if !reads_commands {
        script::given(runner, &commands).await
    } else if io::stdin().is_terminal() {
        interactive::run(runner).await
    } else {
        script::standard_input(runner).await
    }
}
