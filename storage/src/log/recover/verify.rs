//! Checks a data directory offline, without writing to it.

use std::collections::HashMap;
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::queue_dirs::QueueDirs;
use super::recovery::Scan;
use crate::backup::{self, Listed};
use crate::data_format;
use crate::disk::Disk;
use crate::log::cache::source::Source;
use crate::log::delayed;
use crate::log::history;
use crate::log::index::closed_queues;
use crate::log::layout::ending::Ending;
use crate::log::layout::folder;
use crate::log::layout::manifest::{Expected, Manifest};
use crate::log::layout::scan::{block_at, body_of, next_block, original};
use crate::log::layout::segment::Segment;
use crate::log::layout::table_kind::TableKind;
use crate::log::shared_sync::journal;
use crate::store::StoredQueue;

/// The result of [`verify`].
#[derive(Debug, Default)]
pub struct Report {
    pub format_version: u32,
    /// The directories that have segments.
    pub queues: Vec<VerifiedQueue>,
    /// Data that is damaged, missing or unreadable.
    pub problems: Vec<Finding>,
    /// Bytes that are not part of a log, as a crash or a full disk leaves them, and damaged history.
    pub notes: Vec<Finding>,
}

#[derive(Debug)]
pub struct VerifiedQueue {
    pub stored: StoredQueue,
    /// Messages that are not recorded as removed, including damaged ones. `None` if the log cannot be read.
    pub messages: Option<u64>,
    pub intact: bool,
}

/// Something that was found in a file or directory.
#[derive(Debug)]
pub struct Finding {
    pub path: PathBuf,
    pub description: String,
}

impl Finding {
    pub fn new(path: &Path, description: impl Display) -> Self {
        Self { path: path.to_owned(), description: description.to_string() }
    }
}

/// Verifies every checksum of every log under `data`, which no store may have open, and compares a backup with its list of files.
/// `progress` receives bytes done and bytes in total.
///
/// # Errors
/// The directory cannot be listed, or has an unsupported format version. Everything else is in the report.
pub fn verify(disk: &Arc<dyn Disk>, data: &Path, progress: &mut dyn FnMut(u64, u64)) -> io::Result<Report> {
    let mut report = Report { format_version: data_format::check(&**disk, data)?, ..Report::default() };
    let manifest = Manifest::load(Arc::clone(disk), data)?;
    let closed = closed_queues(&**disk, data)?;
    let dirs = QueueDirs::new(&**disk, data);
    let mut queues = Vec::new();
    for dir in dirs.list()? {
        match dirs.describe(&dir) {
            Ok(stored) => queues.extend(stored),
            Err(error) => report.problems.push(Finding::new(&dir.path, error)),
        }
    }
    let mut absent = manifest.entries();
    absent.retain(|((uid, _), expected)| expected.newest > 0 && queues.iter().all(|queue| queue.uid != *uid));
    for ((uid, name), _) in manifest.entries() {
        if queues.iter().all(|queue| queue.uid != uid) && manifest.has_table(uid, TableKind::Delayed)? {
            report.problems.push(Finding::new(&TableKind::Delayed.dir(&dirs.path(&name)), "the delayed messages are missing"));
        }
    }
    let listed = Listed::read(&**disk, data).unwrap_or_else(|error| {
        report.problems.push(Finding::new(&backup::list_path(data), error));
        None
    });
    let total = queues.iter().map(|queue| queue.bytes).sum::<u64>().saturating_add(listed.as_ref().map_or(0, Listed::bytes));
    let incomplete = journal::incomplete_segments(&**disk, data).unwrap_or_else(|error| {
        report.problems.push(Finding::new(&folder::journal_dir(data), error));
        HashMap::new()
    });
    let mut verifier = Verifier { disk: &**disk, incomplete, report, done: 0, progress: &mut |done| progress(done, total) };
    for stored in queues {
        let ending = if closed.contains(&stored.uid) { Ending::Clean } else { Ending::Killed };
        let expected = manifest.get(&stored.name, stored.uid).unwrap_or_default();
        for damage in history::damage(disk, &stored.path, stored.uid).unwrap_or_else(|error| vec![error.to_string()]) {
            verifier.report.notes.push(Finding::new(&stored.path, format_args!("a part of the history is lost: {damage}")));
        }
        verifier.check_queue(stored, expected, ending, &manifest);
    }
    for entry @ ((_, name), _) in &absent {
        let text = format!(
            "the segments of this queue are missing from {}. If they were deleted on purpose, delete this file",
            dirs.path(name).display()
        );
        verifier.problem(&manifest.path(entry), text);
    }
    if let Some(listed) = listed {
        verifier.check_backup(&listed, &dirs);
    }
    Ok(verifier.report)
}

struct Verifier<'a> {
    disk: &'a dyn Disk,
    /// The segments that the next start completes from the journal, and from which offset.
    incomplete: HashMap<PathBuf, u64>,
    report: Report,
    done: u64,
    progress: &'a mut dyn FnMut(u64),
}

impl Verifier<'_> {
    fn problem(&mut self, path: &Path, description: impl Display) {
        self.report.problems.push(Finding::new(path, description));
    }

    fn check_backup(&mut self, listed: &Listed<'_>, dirs: &QueueDirs<'_>) {
        let mut advance = |bytes| {
            self.done += bytes;
            (self.progress)(self.done);
        };
        for (path, reason) in listed.mismatches(|_| true, &mut advance) {
            self.report.queues.iter_mut().for_each(|queue| queue.intact &= !path.starts_with(&queue.stored.path));
            self.problem(&path, reason);
        }
        let note = |name: &String| Finding::new(&dirs.path(name), "this queue was offline, and was left out of the backup");
        self.report.notes.extend(listed.skipped_queues().iter().map(note));
        self.report.notes.extend(listed.omissions().map(|(path, text)| Finding::new(&path, text)));
    }

    fn check_queue(&mut self, stored: StoredQueue, expected: Expected, ending: Ending, manifest: &Manifest) {
        let (problems, done) = (self.report.problems.len(), self.done);
        let messages = self.check_log(&stored, expected, ending).map_err(|error| self.problem(&stored.path, error)).ok();
        for kind in [TableKind::Delayed, TableKind::Waiting] {
            let check = |is_expected| delayed::verify(self.disk, &stored.path, stored.uid, kind, is_expected);
            if let Err(error) = manifest.has_table(stored.uid, kind).and_then(check) {
                self.problem(&kind.dir(&stored.path), error);
            }
        }
        self.done = done + stored.bytes;
        (self.progress)(self.done);
        self.report.queues.push(VerifiedQueue { stored, messages, intact: self.report.problems.len() == problems });
    }

    fn check_log(&mut self, stored: &StoredQueue, expected: Expected, ending: Ending) -> io::Result<u64> {
        let scan = Scan::read(self.disk, &stored.path, stored.uid, 0, ending, expected)?;
        if let Err(error) = scan.check_complete(i64::MIN) {
            self.problem(&stored.path, error);
        }
        let mut segments = scan.segments().peekable();
        while let Some((segment, bad_tail)) = segments.next() {
            if let Err(error) = self.check_segment(stored, segment) {
                self.problem(&segment.path, error);
            }
            let (path, end) = (&segment.path, segment.end());
            let may_be_torn = segments.peek().is_none() && ending != Ending::Clean;
            let has_recorded_end = segment.epoch == expected.newest && (1..=end).contains(&expected.end);
            if bad_tail > 0 && (may_be_torn || has_recorded_end) {
                self.report.notes.push(Finding::new(
                    path,
                    format_args!("incomplete write at byte {end}, normal after a crash or a full disk"),
                ));
            } else if bad_tail > 0 {
                self.problem(path, format_args!("{bad_tail} bytes are damaged or missing at byte {end}"));
            }
            self.done += segment.file_len();
        }
        Ok(scan.messages())
    }

    fn check_segment(&mut self, stored: &StoredQueue, segment: &Segment) -> io::Result<()> {
        let (path, journaled) = (&segment.path, self.incomplete.get(&segment.path).copied());
        let end = segment.end().min(journaled.unwrap_or(u64::MAX));
        let mut source = Source::plain(self.disk.open_read_only(path)?, end);
        if let Some(header) =
            Segment::header(&mut source)?.filter(|header| (header.uid, header.epoch) != (stored.uid, segment.epoch))
        {
            return Err(io::Error::other(format!("this is {} of queue {}", folder::segment_name(header.epoch), header.uid)));
        }
        if Segment::marks(&mut source)?.is_none() {
            self.problem(path, if segment.file_len() == 0 { "the file is empty" } else { "the segment header is damaged" });
        }
        let mut offset = segment.data_start;
        while offset < end {
            if let Some(header) = block_at(&mut source, &segment.place, offset)? {
                if body_of(&mut source, offset, &header)?.and_then(|body| original(&source, &header, body)).is_none() {
                    let content = match header.count {
                        0 => "a control record".to_owned(),
                        _ => format!("messages {} to {} of partition {}", header.first, header.last, header.partition),
                    };
                    self.problem(path, format_args!("checksum mismatch at byte {offset}: {content}"));
                }
                offset += header.total_len();
            } else {
                let next = next_block(&mut source, &segment.place, offset + 1, end)?.map_or(end, |(next, _)| next);
                self.problem(path, format_args!("{} bytes are damaged at byte {offset}", next - offset));
                offset = next;
            }
            (self.progress)(self.done + offset);
        }
        if let Some(offset) = journaled {
            let text = format!("the next start completes this file from the journal, from byte {offset}");
            self.report.notes.push(Finding::new(path, text));
            return Ok(());
        }
        let mut rest = Source::plain(self.disk.open_read_only(path)?, segment.file_len());
        if let Some(header) = block_at(&mut rest, &segment.place, end)?
            && body_of(&mut rest, end, &header)?.is_some()
        {
            let text = format!(
                "intact blocks after byte {end} are not part of the log: a rejected write, or data that was restored too late"
            );
            self.report.notes.push(Finding::new(path, text));
        }
        Ok(())
    }
}
