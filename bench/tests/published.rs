//! The `headline`, `soak`, `jobs`, `floods`, `waiting`, `customers`, `endpoints` and `spread` scenarios run, count every message and produce the results page. Their speed is not checked.

#![allow(clippy::unwrap_used, reason = "a test")]

use std::path::{Path, PathBuf};
use std::process::Command;

use hqueue_bench::report::Report;

/// Divisible by the number of producers in every case.
const PUTS: u32 = 64;

fn bench(directory: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_hqueue-bench"));
    command.current_dir(directory);
    command
}

fn broker() -> PathBuf {
    let beside = Path::new(env!("CARGO_BIN_EXE_hqueue-bench")).with_file_name("hqueue");
    std::env::var_os("HQUEUE_BIN").map_or(beside, Into::into)
}

fn succeed(command: &mut Command) {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
#[ignore = "slow"]
fn the_published_scenarios_count_every_message() {
    let directory = tempfile::tempdir().unwrap();
    let mut run = bench(directory.path());
    run.args(["run", "headline", "soak", "jobs", "--rounds", "1", "--puts", &PUTS.to_string(), "--json", "run.json"]);
    if let Some(binary) = std::env::var_os("HQUEUE_BIN") {
        run.arg("--hqueue").arg(binary);
    }
    succeed(&mut run);
    let left: Vec<_> = directory.path().read_dir().unwrap().map(|entry| entry.unwrap().file_name()).collect();
    assert_eq!(left, ["run.json"], "the brokers' data is removed");

    let report = Report::read_all(&directory.path().join("run.json")).unwrap().remove(0);
    // The handlers case counts for a fixed time instead.
    let batch_sizes = [
        ("tput-100b, sync", Some(500)),
        ("tput-1k, sync", Some(100)),
        ("tput-1k, retention, sync", Some(100)),
        ("put-lat, 64 clients, sync", Some(1)),
        ("e2e-fixed, 1000/s, sync", Some(1)),
        ("e2e-fixed, 5000/s, sync", Some(1)),
        ("e2e-fixed, 20000/s, sync", Some(1)),
        ("handlers, 5 ms, sync", None),
        ("soak", Some(100)),
        ("jobs, unordered", Some(1)),
        ("jobs, by key", Some(1)),
    ];
    // The last case of `jobs` does not drain its backlog, and has its own test.
    let drained: Vec<_> = report.scenarios.iter().filter(|scenario| scenario.name != "jobs, with failures").collect();
    assert_eq!(drained.len(), batch_sizes.len());
    for (scenario, (name, batch_size)) in drained.into_iter().zip(batch_sizes) {
        assert_eq!(scenario.name, name);
        assert!(scenario.failures.is_empty(), "{name}: {:?}", scenario.failures);
        assert!(scenario.sides().contains(&"hqueue-sdk"), "{name}");
        for (side, figures) in scenario.rounds.iter().flat_map(|round| &round.sides) {
            assert_eq!(figures.get("messages"), batch_size.map(|size| f64::from(size * PUTS)), "{side} in {name}");
            assert_eq!(figures.get("repeated"), Some(0.0), "{side} in {name}");
        }
    }

    let path = directory.path().join("page.md");
    let generate = || {
        succeed(bench(directory.path()).args(["report", "run.json", "--page", "page.md"]));
        std::fs::read_to_string(&path).unwrap()
    };
    let page = generate();
    assert!(page.contains("| | HQueue | Baseline |") && page.contains("## Sustained load"), "{page}");
    let edited = format!("Before.\n{page}After.\n");
    std::fs::write(&path, &edited).unwrap();
    assert_eq!(generate(), edited, "text around the generated part is kept");
}

#[test]
#[ignore = "slow"]
fn floods_measures_quiet_keys_on_both_builds() {
    let directory = tempfile::tempdir().unwrap();
    let mut run = bench(directory.path());
    run.args(["run", "floods", "--rounds", "1", "--puts", "600", "--json", "run.json"]);
    succeed(run.arg("--hqueue").arg(broker()).arg("--other").arg(broker()));

    let report = Report::read_all(&directory.path().join("run.json")).unwrap().remove(0);
    assert_eq!(report.scenarios.len(), 7);
    for scenario in &report.scenarios {
        assert_eq!(scenario.failures, [""; 0]);
        assert_eq!(scenario.sides(), ["hqueue-sdk", "other"]);
        for (side, figures) in scenario.rounds.iter().flat_map(|round| &round.sides) {
            assert_eq!(figures.get("messages"), Some(600.0), "{side} in {}", scenario.name);
            assert!(figures.get("reads/msg") >= Some(1.0), "{side} in {}", scenario.name);
            assert!(figures.get("file reads/msg").is_some(), "{side} in {}", scenario.name);
            assert!(figures.get("p99 slowdown") > Some(0.0), "{side} in {}", scenario.name);
        }
        let goals: Vec<_> = scenario.ratios.iter().map(|ratio| ratio.goal.as_str()).collect();
        assert_eq!(goals, ["at most 2", "at least 0.9"]);
    }
}

#[test]
#[ignore = "slow"]
fn waiting_delivers_every_deferred_message_after_a_kill() {
    let directory = tempfile::tempdir().unwrap();
    let mut run = bench(directory.path());
    run.args(["run", "waiting", "--case", "waiting, large, keys", "--rounds", "1", "--puts", "600", "--json", "run.json"]);
    succeed(run.args(["--seconds", "1", "--hqueue"]).arg(broker()));

    let report = Report::read_all(&directory.path().join("run.json")).unwrap().remove(0);
    let [scenario] = report.scenarios.as_slice() else { panic!("{:?}", report.scenarios) };
    assert_eq!(scenario.failures, [""; 0]);
    assert_eq!(scenario.rounds[0].get("hqueue-sdk", "messages"), Some(600.0));
    succeed(bench(directory.path()).args(["report", "run.json", "--page", "page.md"]));
    assert!(std::fs::read_to_string(directory.path().join("page.md")).unwrap().contains("## Deferred jobs and keys"));
}

#[test]
#[ignore = "slow"]
fn failing_jobs_and_hanging_customers_are_measured_on_both_builds() {
    let directory = tempfile::tempdir().unwrap();
    let mut run = bench(directory.path());
    run.args([
        "run",
        "jobs",
        "customers",
        "--case",
        "jobs, with failures",
        "--rounds",
        "1",
        "--puts",
        "30",
        "--json",
        "run.json",
    ]);
    succeed(run.arg("--hqueue").arg(broker()).arg("--other").arg(broker()));

    let report = Report::read_all(&directory.path().join("run.json")).unwrap().remove(0);
    let [jobs, customers] = report.scenarios.as_slice() else { panic!("{:?}", report.scenarios) };
    for scenario in [jobs, customers] {
        assert_eq!(scenario.failures, [""; 0]);
        assert_eq!(scenario.sides(), ["hqueue-sdk", "other"]);
        assert!(scenario.ratios.iter().all(|ratio| ratio.median.is_some()), "{:?}", scenario.ratios);
    }
    // Three phases are measured, and one of the 30 customers in each hangs.
    assert_eq!(customers.rounds[0].get("hqueue-sdk", "messages"), Some(3.0 * 29.0));
    succeed(bench(directory.path()).args(["report", "run.json", "--page", "page.md"]));
    let page = std::fs::read_to_string(directory.path().join("page.md")).unwrap();
    assert!(page.contains("| Healthy jobs that become dead letters | 0 | 0 |"), "{page}");
    assert!(page.contains("| p99 in the first 5 s after a kill and restart |"), "{page}");
}

#[test]
#[ignore = "slow"]
fn healthy_endpoints_get_every_message_across_a_kill() {
    let directory = tempfile::tempdir().unwrap();
    let mut run = bench(directory.path());
    run.args(["run", "endpoints", "--case", "100", "--rounds", "1", "--puts", "200", "--json", "run.json"]);
    succeed(run.arg("--hqueue").arg(broker()));

    let report = Report::read_all(&directory.path().join("run.json")).unwrap().remove(0);
    let [scenario] = report.scenarios.as_slice() else { panic!("{:?}", report.scenarios) };
    assert_eq!(scenario.failures, [""; 0]);
    assert!(scenario.ratios.iter().all(|ratio| ratio.median.is_some()), "{:?}", scenario.ratios);
    // Each of the 94 healthy endpoints gets two messages before the kill, and two after it.
    assert_eq!(scenario.rounds[0].get("hqueue-sdk", "messages"), Some(4.0 * 94.0));
    assert_eq!(scenario.rounds[0].get("hqueue-sdk", "missing"), Some(0.0));
}

#[test]
#[ignore = "slow"]
fn spread_measures_the_selected_sizes_on_both_builds() {
    let directory = tempfile::tempdir().unwrap();
    let mut run = bench(directory.path());
    run.args(["run", "spread", "--case", "1,128,sync", "--rounds", "2", "--puts", "300", "--json", "run.json"]);
    succeed(run.arg("--hqueue").arg(broker()).arg("--other").arg(broker()));

    let report = Report::read_all(&directory.path().join("run.json")).unwrap().remove(0);
    let [one, one_highest, many, many_highest] = report.scenarios.as_slice() else { panic!("{:?}", report.scenarios) };
    for scenario in &report.scenarios {
        assert_eq!(scenario.failures, [""; 0]);
        assert_eq!(scenario.sides(), ["hqueue-sdk", "other"]);
        assert_eq!(scenario.rounds.len(), 2);
    }
    for (side, figures) in one.rounds.iter().chain(&many.rounds).flat_map(|round| &round.sides) {
        assert_eq!(figures.get("messages"), Some(300.0), "{side}");
    }
    assert_eq!(many_highest.name, "spread, 128 queues, highest rate, sync");
    for round in one_highest.rounds.iter().chain(&many_highest.rounds) {
        assert!(round.get("hqueue-sdk", "highest msgs/s").is_some());
    }
}
