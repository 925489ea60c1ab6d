//! What a process uses, from `/proc` and on disk.

use std::fs;
use std::path::{Path, PathBuf};

/// The resources of a process at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Figures {
    /// Resident memory.
    pub rss_bytes: u64,
    /// The most resident memory so far.
    pub peak_rss_bytes: u64,
    pub threads: u64,
    pub descriptors: u64,
    /// Bytes read from files so far, including those in the page cache.
    pub read_bytes: u64,
    /// User and system time.
    pub cpu_millis: u64,
    /// Of all threads: how often one gave up the processor to wait.
    pub voluntary_switches: u64,
}

impl Figures {
    /// Of the process with this id.
    ///
    /// # Panics
    /// If it is gone.
    #[must_use]
    pub fn of(pid: u32) -> Self {
        let process = PathBuf::from(format!("/proc/{pid}"));
        let status = fs::read_to_string(process.join("status")).expect("the process lives");
        let stat = fs::read_to_string(process.join("stat")).expect("the process lives");
        // Behind the name in brackets, which may hold anything: state is field 3, utime 14, stime 15, in ticks of 10 ms.
        let fields: Vec<&str> = stat.rsplit_once(')').expect("stat has a name").1.split_whitespace().collect();
        let ticks: u64 = fields[11..=12].iter().map(|f| f.parse::<u64>().expect("ticks")).sum();
        Self {
            rss_bytes: field(&status, "VmRSS:") * 1024,
            peak_rss_bytes: field(&status, "VmHWM:") * 1024,
            threads: field(&status, "Threads:"),
            descriptors: fs::read_dir(process.join("fd")).expect("the process is ours").count() as u64,
            read_bytes: field(&fs::read_to_string(process.join("io")).unwrap_or_else(|_| "rchar: 0".to_owned()), "rchar:"),
            cpu_millis: ticks * 10,
            voluntary_switches: switches(&process),
        }
    }
}

fn switches(process: &Path) -> u64 {
    let threads = fs::read_dir(process.join("task")).expect("the process lives");
    // A thread may end while we look.
    let status = threads.filter_map(|t| fs::read_to_string(t.ok()?.path().join("status")).ok());
    status.map(|s| field(&s, "voluntary_ctxt_switches:")).sum()
}

fn field(status: &str, name: &str) -> u64 {
    let line = status.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_else(|| panic!("no {name} in {status}"));
    line.split_whitespace().next().and_then(|n| n.parse().ok()).unwrap_or_else(|| panic!("no number behind {name}"))
}

/// Appends the files under a folder, with their sizes.
pub(crate) fn list_files(folder: &Path, files: &mut Vec<(PathBuf, u64)>) {
    // Files come and go while a broker runs.
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => list_files(&entry.path(), files),
            Ok(metadata) => files.push((entry.path(), metadata.len())),
            Err(_) => {}
        }
    }
}
