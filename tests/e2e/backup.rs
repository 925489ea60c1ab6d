//! Backups of a running broker, through the command line and HTTP.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use hqueue_protocol::generated::THQueueAdminServiceSyncClient;
use hqueue_tests::delayed::{now_ms, put_at, texts, wait_for_pending};
use hqueue_tests::finished_job::FinishedJob;
use hqueue_tests::http::Http;
use hqueue_tests::letters::{QUICK, failing_at, letters, values};
use hqueue_tests::{Answer, Broker, Consumer, PATIENCE, Setup, run, wait};

fn restore(dir: &Path) -> Broker {
    run(["verify", dir.to_str().unwrap()], b"").text();
    Broker::with(Setup { data: Some(dir.to_owned()), ..Setup::default() })
}

fn refuses_to_start(dir: &Path, words: &[&str]) {
    let start = ["standalone", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--data", dir.to_str().unwrap()];
    run(start, b"").refused(1, words);
}

fn problems(dir: &Path) -> String {
    let verified = run(["verify", dir.to_str().unwrap()], b"");
    assert_eq!(verified.code, Some(1), "{verified}");
    verified.to_string()
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

/// Backs up a queue `q` with one block of messages and a delayed put.
fn small_backup(copy: &Path) {
    let broker = Broker::start();
    broker.create("q", 1);
    broker.put("q", 0, &["first", "last"]);
    broker.run(&["put", "q", "--topic", "t", "--delay", "1h", "later"]).text();
    broker.run(&["backup", copy.to_str().unwrap()]).text();
}

#[test]
fn any_file_that_is_changed_cut_or_missing_is_found() {
    let dir = tempfile::tempdir().unwrap();
    let copy = dir.path();
    let list = dir.path().join("backup-list");
    small_backup(copy);
    let all = files(copy);
    for path in &all {
        let good = fs::read(path).unwrap();
        let name = path.file_name().unwrap().to_str().unwrap();
        let (last, cut) = good.split_last().unwrap_or((&0, &[][..]));
        let changed = [cut, &[last ^ 1]].concat();
        let damages = [Some(&changed[..]), Some(cut), None];
        for bytes in damages.into_iter().filter(|bytes| *bytes != Some(&good[..])) {
            bytes.map_or_else(|| fs::remove_file(path), |bytes| fs::write(path, bytes)).unwrap();
            assert!(problems(copy).contains(name), "{name}");
            if !(name.ends_with(".segment") && bytes == Some(&changed[..])) {
                refuses_to_start(copy, &[name]);
            }
        }
        fs::write(path, good).unwrap();
    }
    assert_eq!(files(copy).len(), all.len(), "a refused start writes nothing");
    let mut broker = restore(copy);
    assert_eq!(broker.scan("q", 0).len(), 2);
    broker.stop();
    assert!(!list.exists());
}

#[test]
fn a_partial_copy_is_refused_until_the_operator_accepts_it() {
    let dir = tempfile::tempdir().unwrap();
    let whole = dir.path().join("whole");
    small_backup(&whole);
    let copy_of = |names: &[&str]| {
        let copy = tempfile::tempdir().unwrap();
        assert!(Command::new("cp").arg("-a").args(names).arg(copy.path()).current_dir(&whole).status().unwrap().success());
        copy
    };
    let usable = ["cluster", "broker-name", "coordination", "queues"];
    let singles = usable.into_iter().chain(["manifest", "format", "backup-list"]).map(|name| vec![name]);
    let others = [&[][..], &["manifest"], &["format"], &["manifest", "format"], &["backup-list"]];
    for names in singles.chain(others.map(|more| [&usable[..], more].concat())) {
        let copy = copy_of(&names);
        problems(copy.path());
        refuses_to_start(copy.path(), if names == ["queues"] { &[] } else { &["damaged backup", "lock"] });
    }
    let copy = copy_of(&usable);
    fs::write(copy.path().join("lock"), "").unwrap();
    assert_eq!(texts(&restore(copy.path()), 0), ["first", "last"]);

    // A full disk has no room even for the first file's text.
    fs::write(whole.join("format"), "").unwrap();
    assert!(problems(&whole).contains("incomplete backup"));
}

#[test]
fn damage_is_found_without_a_list_and_shown_in_the_status() {
    let dir = tempfile::tempdir().unwrap();
    let copy = dir.path();
    let coordination = dir.path().join("coordination");
    small_backup(copy);
    // This makes it a backup without a list of its files.
    fs::remove_file(copy.join("backup-list")).unwrap();
    fs::write(copy.join("format"), "1\n").unwrap();
    run(["verify", copy.to_str().unwrap()], b"").text();

    fs::rename(&coordination, copy.join("aside")).unwrap();
    assert!(problems(copy).contains("checkpoints are missing"));
    fs::rename(copy.join("aside"), &coordination).unwrap();
    let journal = coordination.join("coordination.journal");
    let good = fs::read(&journal).unwrap();
    fs::write(&journal, &good[..good.len() - 1]).unwrap();
    assert!(problems(copy).contains("cut short"));
    fs::write(&journal, good).unwrap();

    let segment = copy.join("queues/q/0000000000000001.segment");
    let mut bytes = fs::read(&segment).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&segment, bytes).unwrap();
    assert!(problems(copy).contains("checksum mismatch"));
    let mut broker = Broker::with(Setup { data: Some(copy.to_owned()), ..Setup::default() });
    for command in [&["status"][..], &["status", "q"]] {
        assert!(broker.run(command).text().contains("is damaged at byte"), "{command:?}");
    }

    // A stop records the end of the journal too.
    broker.stop();
    let good = fs::read(&journal).unwrap();
    fs::write(&journal, &good[..good.len() - 1]).unwrap();
    assert!(problems(copy).contains("at the last stop"));
    refuses_to_start(copy, &["at the last stop", "truncate -s"]);
}

#[test]
fn a_list_that_a_start_has_outdated_is_ignored() {
    let dir = tempfile::tempdir().unwrap();
    let copy = dir.path();
    let list = dir.path().join("backup-list");
    small_backup(copy);
    let outdated = fs::read(&list).unwrap();
    let mut broker = restore(copy);
    broker.run(&["truncate_queue", "q", "--yes"]).text();
    broker.put("q", 0, &["new"]);
    broker.stop();
    fs::write(&list, outdated).unwrap();
    assert_eq!(texts(&restore(copy), 0), ["new"]);
}

#[test]
fn an_offline_queue_is_left_out_on_request_and_stays_offline() {
    let (mut broker, dir) = (Broker::start(), tempfile::tempdir().unwrap());
    for queue in ["q", "lost"] {
        broker.create(queue, 1);
        broker.put(queue, 0, &["a"]);
    }
    broker.stop();
    fs::remove_dir_all(broker.data().join("queues/lost")).unwrap();
    broker.restart();
    let taken = broker.run(&["backup", dir.path().join("cli").to_str().unwrap(), "--skip-offline", "--format", "json"]);
    assert!(taken.err.contains("queue lost is left out") && taken.json()["skipped_queues"][0] == "lost", "{taken}");
    let script = r#"! curl -sf "$0" && mkdir http && curl -sf "$0?skip_offline=true" | tar -xC http"#;
    let done = Command::new("sh").args(["-c", script, &Http::new(&broker).url("backup")]).current_dir(&dir).output().unwrap();
    assert!(done.status.success(), "{done:?}");
    for copy in ["cli", "http"].map(|name| dir.path().join(name)) {
        assert!(run(["verify", copy.to_str().unwrap()], b"").text().contains("lost: this queue was offline"));
        let copy = restore(&copy);
        assert_eq!(texts(&copy, 0), ["a"]);
        assert!(copy.run(&["status"]).text().contains("queue lost is offline"));
        copy.run(&["disable", "lost"]).text();
        copy.run(&["drop", "lost", "--yes"]).text();
    }
}

#[test]
fn messages_that_are_being_released_and_dead_lettered_are_copied_once() {
    let (broker, consumer, dir) = (Broker::start(), Consumer::start(), tempfile::tempdir().unwrap());
    broker.create("q", 1);
    consumer.answer_with(failing_at(|message| message.value.ends_with(b"7"), Answer::Value(-3)));
    broker.subscribe("q", "s", &consumer.address(), &QUICK);
    let acknowledged = AtomicUsize::new(0);
    let back_up = |name| {
        let (copy, enough) = (dir.path().join(name), acknowledged.load(SeqCst) + 30);
        wait("puts go on", PATIENCE, || acknowledged.load(SeqCst) >= enough);
        let before = acknowledged.load(SeqCst);
        assert!(broker.run(&["backup", copy.to_str().unwrap(), "--format", "json"]).json()["bytes"].as_u64() > Some(0));
        (copy, before)
    };
    let copies = std::thread::scope(|scope| {
        let (backups, mut gateway) = (scope.spawn(|| ["a", "b", "c"].map(back_up)), broker.gateway());
        while !backups.is_finished() {
            put_at(&mut gateway, 0, now_ms() + 30, &acknowledged.load(SeqCst).to_string()).unwrap();
            acknowledged.fetch_add(1, SeqCst);
        }
        backups.join().unwrap()
    });
    drop(broker);
    for (copy, before) in copies {
        let copy = restore(&copy);
        wait_for_pending(&copy, 0);
        copy.wait_for_no_lag("q", "s");
        let mut stored = texts(&copy, 0);
        assert!(stored.len() >= before);
        assert_eq!(BTreeSet::from_iter(stored.clone()), (0..stored.len()).map(|number| number.to_string()).collect());
        stored.retain(|value| value.ends_with('7'));
        assert_eq!(values(&letters(&copy, "q", "s")), stored);
    }
}

#[test]
fn the_archive_restores_unless_it_is_cut_short() {
    let (broker, dir, queue) = (Broker::start(), tempfile::tempdir().unwrap(), "q".repeat(100));
    broker.create(&queue, 1);
    broker.put(&queue, 0, &["x".repeat(2_000_000)]);
    let script =
        r#"curl -sf "$0" -o all.tar && mkdir whole cut && tar -xf all.tar -C whole && ! head -c 999999 all.tar | tar -xC cut"#;
    let done = Command::new("sh").args(["-c", script, &Http::new(&broker).url("backup")]).current_dir(&dir).output().unwrap();
    assert!(done.status.success(), "{done:?}");
    assert_eq!(restore(&dir.path().join("whole")).scan(&queue, 0), broker.scan(&queue, 0));
    let cut = dir.path().join("cut");
    run(["verify", cut.to_str().unwrap()], b"").refused(1, &["incomplete backup"]);
    refuses_to_start(&cut, &["incomplete backup"]);
}

#[test]
fn a_backup_that_cannot_start_leaves_no_directory() {
    let (mut broker, dir) = (Broker::start(), tempfile::tempdir().unwrap());
    let copy = dir.path().join("copy");
    let command = ["backup", copy.to_str().unwrap()];
    broker.create("q", 1);
    broker.put("q", 0, &["a"]);
    broker.run(&["backup", broker.data().to_str().unwrap()]).refused(1, &["not empty"]);
    let ids = [(); 4].map(|()| broker.admin().open_backup().unwrap().id.unwrap());
    broker.run(&command).refused(1, &["4 backups"]);
    broker.admin().close_backup(ids[0]).unwrap();
    broker.admin().open_backup().unwrap();
    broker.stop();
    fs::remove_dir_all(broker.data().join("queues/q")).unwrap();
    broker.restart();
    broker.run(&command).refused(1, &["cannot back up queue q"]);
    assert!(!copy.exists());
}

#[test]
fn backups_of_earlier_versions_verify_and_restore() {
    for name in ["226a437", "list-v1"] {
        let (dir, archive) =
            (tempfile::tempdir().unwrap(), format!("{}/../compat/fixtures/backups/{name}.tar.gz", env!("CARGO_MANIFEST_DIR")));
        assert!(Command::new("tar").args(["-xf", &archive]).current_dir(&dir).status().unwrap().success());
        assert_eq!(dir.path().join("backup-list").exists(), name == "list-v1");
        assert_eq!(texts(&restore(dir.path()), 0)[..2], ["first", "last"], "{name}");
    }
}

#[test]
fn a_finished_job_keeps_its_status() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start();
    let job = FinishedJob::run(&broker);
    broker.run(&["backup", dir.path().to_str().unwrap()]).text();
    assert!(job.is_known_to(&restore(dir.path())));
}
