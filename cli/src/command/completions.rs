//! `hqueue completions`

use std::io::{self, Write};

use clap::{Args, ValueEnum};
use clap_complete::{Shell, generate};

use crate::failure::Failure;

/// Print a completion script for bash, zsh or fish.
///
/// bash: add source <(hqueue completions bash) to ~/.bashrc. zsh: run hqueue completions zsh > _hqueue in a directory of $fpath.
/// fish: run hqueue completions fish > ~/.config/fish/completions/hqueue.fish.
#[derive(Args, Debug)]
pub(crate) struct Completions {
    #[arg(value_enum)]
    shell: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Kind {
    Bash,
    Zsh,
    Fish,
}

impl Completions {
    pub(crate) fn run(self, mut program: clap::Command) -> Result<(), Failure> {
        let shell = match self.shell {
            Kind::Bash => Shell::Bash,
            Kind::Zsh => Shell::Zsh,
            Kind::Fish => Shell::Fish,
        };
        // The library panics when it cannot write: not to memory.
        let mut script = Vec::new();
        generate(shell, &mut program, "hqueue", &mut script);
        Ok(io::stdout().lock().write_all(&script)?)
    }
}
