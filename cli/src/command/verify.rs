//! `hqueue verify`

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use hqueue_coordination::embedded::JOURNAL_NAME;
use hqueue_storage::backup;
use hqueue_storage::data_format::BROKER_NAME_FILE;
use hqueue_storage::disk::{Disk, RealDisk};
use hqueue_storage::journal::Journal;
use hqueue_storage::log::{self, Finding, Report};

use super::stopped;
use crate::connection::Format;
use crate::failure::Failure;
use crate::output::print_verification;
use crate::progress;

/// Check the data directory of a stopped broker, or a backup of it.
///
/// Verifies every checksum and reports damaged blocks, missing files and unsupported formats. Nothing is written, so it also works on a
/// read-only snapshot. It does not check what is stored in PostgreSQL or HBase. Exit code 0: no problems; 1: problems were found,
/// or the directory cannot be checked.
#[derive(Args, Debug)]
pub(crate) struct Verify {
    /// The directory that was given to --data.
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Print text for people, or JSON for programs.
    #[arg(long, value_name = "FORMAT", value_enum, default_value_t = Format::Text)]
    format: Format,
}

impl Verify {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let report =
            verify(&self.dir).map_err(|error| Failure::failed(format_args!("cannot verify {}: {error}", self.dir.display())))?;
        let printed = print_verification(self.format, &report);
        match report.problems.len() {
            0 => printed,
            1 => Err(Failure::failed("found 1 problem")),
            count => Err(Failure::failed(format_args!("found {count} problems"))),
        }
    }
}

fn verify(dir: &Path) -> io::Result<Report> {
    let _lock = stopped::lock(dir, "stop the broker or verify a snapshot")?;
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let bar = progress::bytes(Some(0));
    let report = log::verify(&disk, dir, &mut |done, total| {
        if bar.length() != Some(total) {
            bar.set_length(total);
        }
        bar.set_position(done);
    });
    bar.finish_and_clear();
    let mut report = report?;
    report.problems.extend(backup::missing_from_copy(&RealDisk, dir)?.map(|(path, reason)| Finding::new(&path, reason)));
    verify_metadata(dir, &mut report)?;
    Ok(report)
}

/// Checks the journal of a standalone broker. A member of a cluster has a file of sessions instead.
fn verify_metadata(dir: &Path, report: &mut Report) -> io::Result<()> {
    let coordination = dir.join("coordination");
    let path = coordination.join(JOURNAL_NAME);
    if !coordination.exists() {
        let is_standalone = dir.join(BROKER_NAME_FILE).exists() && !dir.join("sessions").exists();
        if is_standalone && !report.queues.is_empty() {
            report.problems.push(Finding::new(&coordination, "the queue definitions, subscribers and checkpoints are missing"));
        }
        return Ok(());
    }
    match Journal::verify(&RealDisk, &path) {
        Ok(None) => {}
        Ok(Some(end)) if backup::is_unused(&RealDisk, dir)? => {
            report.problems.push(Finding::new(&path, format_args!("it is damaged or cut short at byte {end}")));
        }
        Ok(Some(end)) => {
            report
                .notes
                .push(Finding::new(&path, format_args!("incomplete write at byte {end}, normal after a crash or a full disk")));
        }
        Err(error) => report.problems.push(Finding::new(&path, error)),
    }
    Ok(())
}
