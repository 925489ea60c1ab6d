//! Asks before something is destroyed, and says what was done.

use std::fmt::Display;
use std::io::{self, BufRead, IsTerminal, Write};
use std::time::Duration;

use clap::Args;

use crate::failure::Failure;
use crate::stderr::say;

/// Someone is waiting for the question, so it is asked with what could be counted in this time.
pub(crate) const COUNT_TIME: Duration = Duration::from_secs(5);

/// Tells a user at a terminal what a command has done. Scripts get the exit code alone.
pub(crate) fn done(what: impl Display) {
    if io::stderr().is_terminal() {
        say(what);
    }
}

/// The flag of commands that destroy.
#[derive(Args, Debug)]
pub(crate) struct Confirm {
    /// Do not ask for confirmation.
    ///
    /// Without a terminal, a command that would ask fails unless it has this flag.
    #[arg(long)]
    yes: bool,
}

impl Confirm {
    pub(crate) const fn is_given(&self) -> bool {
        self.yes
    }

    /// Says what will be done, and asks for a yes.
    pub(crate) fn ask(&self, what: &str) -> Result<(), Failure> {
        if self.yes {
            return Ok(());
        }
        if !(io::stdin().is_terminal() && io::stderr().is_terminal()) {
            return Err(Failure::Usage(format!("this {what}; pass --yes to confirm")));
        }
        say(format_args!("This {what}."));
        let mut err = io::stderr().lock();
        write!(err, "Continue? Type yes: ")?;
        err.flush()?;
        let mut answer = String::new();
        io::stdin().lock().read_line(&mut answer).map_err(Failure::failed)?;
        if hqueue_protocol::text::is_keyword(&answer, "yes") { Ok(()) } else { Err(Failure::failed("nothing was done")) }
    }
}
