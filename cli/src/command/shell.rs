//! The arguments of `hqueue shell`.

use clap::Args;

use crate::connection::Connection;

/// Run commands interactively, from standard input, or with -e.
///
/// The interactive shell has TAB completion and keeps a history in $XDG_STATE_HOME/hqueue/history
/// (~/.local/state/hqueue/history), except for lines with a password. ^C cancels the current line or command; ^D exits.
/// Destructive commands do not ask for confirmation. A script stops at the first failing command, reports its line number and
/// exits with code 1. "help" lists the commands.
#[derive(Args, Debug)]
pub(crate) struct Shell {
    /// Run this command and exit, instead of reading standard input.
    ///
    /// If it is repeated, the commands run in order until one fails.
    #[arg(short = 'e', long = "execute", value_name = "COMMAND", allow_hyphen_values = true)]
    pub(crate) commands: Vec<String>,
    #[command(flatten)]
    pub(crate) connection: Connection,
}
