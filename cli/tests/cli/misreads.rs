//! Input that could be taken for something else is read as meant, rejected, or gets a warning.

use std::collections::BTreeSet;
use std::process::Command;

use crate::support::{Broker, hqueue, run};

fn put<'a>(words: &[&'a str]) -> Vec<&'a str> {
    [&["put", "q", "--topic", "t"], words].concat()
}

fn partitions(placed: &str) -> BTreeSet<&str> {
    placed.lines().map(|line| line.split(' ').next().unwrap()).collect()
}

#[test]
fn a_flag_with_a_pasted_dash_puts_nothing() {
    let broker = Broker::start();
    broker.create("q", 1);
    for (words, meant) in [(&["—delay", "30m", "x"][..], "--delay"), (&["–-key=a", "x"], "--key"), (&["–"], "- or --")] {
        let done = broker.try_run(&put(words));
        assert!(done.code == 2 && done.err.contains(&format!("type {meant},")), "{done:?}");
    }
    assert_eq!(broker.run(&["scan", "q"]), "");
    let done = broker.try_run(&put(&["--", "—delay", "“a”"]));
    assert_eq!((done.code, done.out.lines().count(), &*done.err), (0, 2, ""));
}

#[test]
fn doubtful_puts_are_stored_with_a_warning() {
    let broker = Broker::start();
    broker.create("q", 1);
    for (words, says) in [
        (&["“hello", "world”"][..], "curly quote"),
        (&["a\u{a0}b"], "U+00A0"),
        (&["last\r"], "carriage return"),
        (&["--key", "—a", "v"], "not a hyphen"),
        (&["--key", "a ", "v"], "whitespace around the key"),
        (&["--key", "", "v"], "key is empty"),
        (&["--key", "a", "--header", "hq-key=b", "v"], "--key replaces"),
        (&["--header", "HQ_KEY=b", "v"], "not the key"),
        (&["{a:", "1}"], "one JSON value"),
    ] {
        let done = broker.try_run(&put(words));
        assert!(done.code == 0 && done.err.contains(says), "{words:?}: {done:?}");
    }
    for (input, says) in [("", "no messages"), ("a\n\n", "blank lines")] {
        assert!(run(&mut broker.command(&put(&["-"])), input.as_bytes()).err.contains(says), "{input:?}");
    }
    assert!(broker.try_run(&["shell", "-e", "put q --topic t\u{200b} v"]).err.contains("U+200B"));
    for (flags, warns) in
        [(&["-"][..], true), (&["--delay", "1h", "-"], true), (&["--raw", "-"], false), (&["--whole", "-"], false)]
    {
        let done = run(&mut broker.command(&put(flags)), b"\n{\n  \"order\": 17\n}\n");
        assert_eq!((done.code, done.err.contains("--whole")), (0, warns), "{flags:?}: {done:?}");
    }
}

#[test]
fn arguments_share_a_partition_and_the_key_header_selects_it() {
    let broker = Broker::start();
    broker.create("q", 32);
    let values = vec!["v"; 2500];
    for flags in [&[][..], &["--retry-for", "1m"]] {
        let placed = broker.run(&put(&[flags, &values].concat()));
        assert_eq!((placed.lines().count(), partitions(&placed).len()), (values.len(), 1), "{flags:?}");
    }
    let placed = broker.run_with(&put(&["--header", "hq-key=customer-42", "-"]), "v\n".repeat(2500).as_bytes());
    assert_eq!(partitions(&placed), ["30"].into());
}

#[test]
fn no_line_is_stored_after_one_that_failed() {
    let broker = Broker::start();
    // The long line fails in a batch of its own, and the short ones after it would fit.
    let input = format!("first\n{}\n{}", "x".repeat(2 << 20), "later\n".repeat(5000));
    for (queue, retry) in [("numbered", "1m"), ("plain", "0s")] {
        broker.run(&["create", queue, "--partitions", "1", "--max-bytes", "1MiB"]);
        let words = ["put", queue, "--topic", "t", "--key", "k", "--retry-for", retry, "-"];
        let done = run(&mut broker.command(&words), input.as_bytes());
        assert!(done.code == 1 && done.err.contains("message 2:") && done.err.contains("were not put"), "{done:?}");
        assert_eq!((done.out.lines().count(), broker.run(&["scan", queue]).lines().count()), (1, 1), "{queue}");
    }
}

#[test]
fn unexpanded_paths_create_nothing() {
    let dir = tempfile::tempdir().unwrap();
    for (words, variable, code, says) in [
        (&["standalone", "--data", "$HOME/hqueue"][..], None, 2, "variables are not expanded"),
        (&["standalone", "--data=~/hqueue"], None, 2, "~ is not expanded"),
        (&["auth", "init", "security ", "--host", "a"], None, 2, "stray whitespace"),
        (&["shell", "-e", "put q --topic t --file ~/lines"], None, 1, "~ is not expanded"),
        (&["list"], Some(("HQUEUE_TLS_CA", "\"ca.pem\"")), 1, "quotes"),
        (&["list"], Some(("HQUEUE_TOKEN_FILE", "token\r")), 1, "stray whitespace"),
        (&["list", "--connect", "x"], Some(("HQUEUE_ZOOKEEPER_AUTH", "me:secret\r")), 2, "whitespace"),
        (&["standalone", "--security", "missing"], Some(("HQUEUE_DATA", "/srv")), 1, "HQUEUE_DATA is ignored"),
        (&["list", "--connect", "::1:9190"], None, 2, "brackets"),
        (&["add_subscriber", "q", "s", "--address", "::1:9500"], None, 2, "brackets"),
        (&["add_subscriber", "q", "s", "--address", "http://::1:80/"], None, 2, "brackets"),
    ] {
        let done = run(hqueue(words).envs(variable).current_dir(&dir), b"");
        assert!(done.code == code && done.err.contains(says) && !done.err.contains("secret\r"), "{words:?}: {done:?}");
    }
    assert_eq!(dir.path().read_dir().unwrap().count(), 0);
}

#[test]
fn create_has_defaults_except_to_adopt_and_in_the_positional_form() {
    let broker = Broker::start();
    broker.run(&["create", "q"]);
    let queue = broker.json(&["describe", "q"]);
    assert_eq!((&queue["partitions"], &queue["ttl_seconds"]), (&4.into(), &604_800.into()));
    assert_eq!(broker.try_run(&["create", "old", "--adopt", "--partitions", "1"]).code, 2);
    for line in ["create 'r'", "create 'r', 1"] {
        assert!(broker.try_run(&["shell", "-e", line]).err.contains("is missing"), "{line}");
    }
    broker.run(&["shell", "-e", "create r"]);
}

#[test]
fn scan_takes_from_and_a_dry_seek_moves_nothing() {
    let broker = Broker::start();
    broker.create("q", 1);
    broker.run(&["add_subscriber", "q", "s"]);
    let placed = broker.run(&put(&["a", "b", "c"]));
    let last = placed.split_whitespace().last().unwrap();
    assert_eq!(broker.run(&["scan", "q", "--from", last]).lines().count(), 1);
    assert_eq!(broker.run(&["shell", "-e", &format!("scan 'q', {{'from' => '{last}'}}")]).lines().count(), 1);
    assert_eq!(broker.run(&["seek", "q", "s", "latest", "--dry-run"]), "would replay 0 and skip 3 messages\n");
    assert_eq!(broker.json(&["seek", "q", "s", last, "--dry-run"])["skipped"], 0);
    assert_eq!(broker.json(&["seek", "q", "s", last, "--discard-waiting", "--dry-run"])["skipped"], 2);
    assert_eq!(broker.run(&["poll", "q", "--name", "s"]).lines().count(), 3);
}

#[test]
fn commands_confirm_only_on_a_terminal() {
    let broker = Broker::start();
    let line = format!("'{}' create q --connect {}", env!("CARGO_BIN_EXE_hqueue"), broker.address);
    let screen = run(Command::new("script").args(["--quiet", "--command", &line, "/dev/null"]).env("SHELL", "/bin/sh"), b"");
    assert!(screen.out.contains("created queue q with 4 partitions and a TTL of 7d"), "{screen:?}");
    assert_eq!(broker.try_run(&["disable", "q"]).err, "");
}
