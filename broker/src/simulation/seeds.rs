//! Runs a scenario once per seed, so that the same seed always gives the same run.
//!
//! Hash maps, UUIDs and `select!` take their randomness from the system. Each seed therefore gets a process of its own, in which
//! `entropy.rs` supplies that randomness. This works on Linux. Elsewhere a seed fixes only the choices of the simulation.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write;
use std::ops::Range;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{env, fmt, iter, panic, process, thread};

use tempfile::TempDir;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::Writer;

use crate::time::Moment;

/// Set only in the process that runs one seed.
const CHILD_SEED: &str = "HQUEUE_SIMULATED_SEED";
/// The first seed of a search, which `scripts/search` sets. A search goes on after a failure.
const SEARCH_FROM: &str = "HQUEUE_SEARCH_FROM";
/// Each line has a test and a seed with which it has failed.
const FAILED_SEEDS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/simulation/failed-seeds.txt");

fn number(variable: &str) -> Option<u64> {
    env::var(variable).ok().map(|text| text.parse().unwrap_or_else(|_| panic!("{variable} must be a number")))
}

fn test_name() -> String {
    thread::current().name().unwrap().to_owned()
}

/// The seeds of the calling test. These are `HQUEUE_SEED` alone, or those of a search, or else `quick` times `HQUEUE_TEST_SCALE` seeds
/// and those that have failed before.
pub fn seeds(quick: u64) -> Box<dyn Iterator<Item = u64>> {
    if let Some(seed) = number("HQUEUE_SEED") {
        return Box::new(iter::once(seed));
    }
    if let Some(first) = number(SEARCH_FROM) {
        let end = number("HQUEUE_SEARCH_TO").unwrap_or(u64::MAX);
        let limit = Duration::from_secs(number("HQUEUE_SEARCH_SECONDS").expect("a search needs HQUEUE_SEARCH_SECONDS"));
        let began = Instant::now();
        return Box::new((first..end).take_while(move |_| began.elapsed() < limit));
    }
    let end = quick * number("HQUEUE_TEST_SCALE").unwrap_or(1);
    let test = test_name();
    let failed = failed_seeds().into_iter().filter(move |(name, seed)| *name == test && *seed >= end);
    Box::new((0..end).chain(failed.map(|(_, seed)| seed)))
}

fn failed_seeds() -> BTreeSet<(String, u64)> {
    let parse = |line: &str| line.split_once(' ').and_then(|(test, seed)| Some((test.to_owned(), seed.parse().ok()?)));
    let list = fs::read_to_string(FAILED_SEEDS).unwrap();
    list.lines().map(|line| parse(line).unwrap_or_else(|| panic!("{FAILED_SEEDS}: expected a test and a seed: {line}"))).collect()
}

fn add_failed_seed(seed: u64) {
    if !failed_seeds().contains(&(test_name(), seed)) {
        let mut list = File::options().append(true).open(FAILED_SEEDS).unwrap();
        list.write_all(format!("{} {seed}\n", test_name()).as_bytes()).unwrap();
    }
}

/// Runs `scenario` for each seed, and returns the log of each run. A test can call this only once.
pub fn simulate(seeds: impl IntoIterator<Item = u64>, scenario: impl AsyncFn()) -> Vec<String> {
    let run = runner(scenario);
    let is_search = number(SEARCH_FROM).is_some();
    let mut logs = Vec::new();
    let mut failures = Vec::new();
    for seed in seeds {
        match run(seed) {
            Ok(log) => logs.push(log),
            Err(log) if is_search => {
                add_failed_seed(seed);
                let reason = log.rsplit("panicked at").next().unwrap_or_default();
                failures.push(format!("HQUEUE_SEED={seed}:{reason:.500}"));
            }
            Err(log) => panic!("{log}\nreplay this with HQUEUE_SEED={seed}"),
        }
    }
    println!("{}: {} seeds passed", test_name(), logs.len());
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    logs
}

/// Runs a scenario with a planted fault, and returns the log of the first seed that fails.
pub fn find_failure(seeds: Range<u64>, scenario: impl AsyncFn()) -> String {
    find_symptom(seeds, "", scenario)
}

/// Like [`find_failure`], for a fault that has several effects. Passes over the failures whose log lacks `symptom`.
pub fn find_symptom(seeds: Range<u64>, symptom: &str, scenario: impl AsyncFn()) -> String {
    let run = runner(scenario);
    let mut failures = seeds.filter_map(|seed| Some((seed, run(seed).err()?)));
    let (seed, log) = failures.find(|(_, log)| log.contains(symptom)).expect("no seed finds the planted fault");
    println!("{}: found by seed {seed}", test_name());
    log
}

/// Returns a function that runs one seed in a new process, and gives its log. In that process, this runs the scenario and exits.
fn runner(scenario: impl AsyncFn()) -> impl Fn(u64) -> Result<String, String> {
    if let Some(seed) = number(CHILD_SEED) {
        run_here(seed, scenario);
    }
    let library = build_entropy();
    move |seed| {
        let mut child = Command::new(env::current_exe().unwrap());
        child.args([&test_name(), "--exact", "--include-ignored", "--nocapture", "--test-threads=1"]);
        let output =
            child.env(CHILD_SEED, seed.to_string()).env("LD_PRELOAD", library.path().join("libentropy.so")).output().unwrap();
        let log = String::from_utf8_lossy(&output.stderr).into_owned();
        if output.status.success() && log.ends_with("passed\n") { Ok(log) } else { Err(log) }
    }
}

fn build_entropy() -> TempDir {
    let (folder, source) = (tempfile::tempdir().unwrap(), concat!(env!("CARGO_MANIFEST_DIR"), "/src/simulation/entropy.rs"));
    let mut rustc = Command::new("rustc");
    assert!(
        rustc.args([source, "--edition=2024", "--crate-type=cdylib", "--out-dir"]).arg(folder.path()).status().unwrap().success()
    );
    folder
}

fn run_here(seed: u64, scenario: impl AsyncFn()) -> ! {
    // Tokio would let the run continue after a panic in a task.
    panic::set_hook(Box::new(|panic| {
        eprintln!("{} {panic}", Moment::now());
        process::exit(1);
    }));
    thread::spawn(|| {
        thread::sleep(Duration::from_secs(300));
        panic!("the run has not ended; a task that never waits keeps the paused clock from advancing");
    });
    let time: fn(&mut Writer<'_>) -> fmt::Result = |out| write!(out, "{}", Moment::now());
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("info"));
    tracing_subscriber::fmt().with_env_filter(filter).with_timer(time).with_ansi(false).with_writer(std::io::stderr).init();
    fastrand::seed(seed);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async {
        Moment::follow_paused_clock();
        let hour = Duration::from_secs(3600);
        tokio::time::timeout(hour, Box::pin(scenario())).await.expect("the scenario hangs");
    });
    eprintln!("passed");
    process::exit(0)
}

#[test]
fn every_failed_seed_belongs_to_a_test() {
    let tests = Command::new(env::current_exe().unwrap()).arg("--list").output().unwrap().stdout;
    let tests = String::from_utf8(tests).unwrap();
    for (name, _) in failed_seeds() {
        assert!(tests.lines().any(|line| line.strip_suffix(": test") == Some(&name)), "{FAILED_SEEDS}: there is no test {name}");
    }
}
