//! How the previous run ended, which decides how much of the files recovery can trust.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// The store was closed.
    Clean,
    /// The process ended, but everything that it wrote is in the files.
    Killed,
    /// The machine may have stopped, so any part of the unsynced data may be missing.
    PowerCut,
}
