//! Delayed messages on a standalone broker.

use std::io::Write;
use std::process::{Command, Stdio};

use hqueue_protocol::generated::{TErrorCode, THQueueAdminServiceSyncClient, THQueueServiceSyncClient};
use hqueue_tests::delayed::{HOUR_MS, handles, now_ms, put_at, texts, wait_for_pending};
use hqueue_tests::{Broker, Consumer, PATIENCE, hqueue, refusal, scaled, wait};

fn broker() -> Broker {
    let broker = Broker::start();
    broker.create("q", 2);
    broker
}

fn has_warning(broker: &Broker, text: &str) -> bool {
    broker.status("q").warnings.unwrap().iter().any(|warning| warning.contains(text))
}

#[test]
fn a_message_is_pushed_when_due_and_an_earlier_one_overtakes_it() {
    let (broker, consumer) = (broker(), Consumer::start());
    broker.subscribe("q", "s", &consumer.address(), &[]);
    put_at(&mut broker.gateway(), 0, now_ms() + HOUR_MS, "far").unwrap();
    let due_ms = now_ms() + 500;
    put_at(&mut broker.gateway(), 0, due_ms, "near").unwrap();
    wait("it is pushed", PATIENCE, || consumer.count() == 1);
    assert!(now_ms() > due_ms);
    assert_eq!(texts(&broker, 0), ["near"]);
    wait_for_pending(&broker, 1);
    let metrics = broker.metrics();
    assert_eq!(
        ["hqueue_delayed_messages", "hqueue_delayed_released_messages_total"].map(|name| metrics.sum(name, &[])),
        [1.0; 2]
    );
}

#[test]
fn the_cli_and_the_shell_list_and_cancel() {
    let broker = broker();
    let [a, b, c] = [1, 2, 3].map(|hours| put_at(&mut broker.gateway(), 1, now_ms() + hours * HOUR_MS, "v").unwrap());
    let listed = broker.run(&["delayed", "list", "q", "--limit", "2", "--format", "json"]).json_lines();
    assert_eq!(listed.iter().map(|put| put["handle"].as_str().unwrap()).collect::<Vec<_>>(), [&a, &b]);
    assert!(broker.run(&["status", "q"]).text().contains("3 delayed messages"));
    let shell = broker.run_with(&["shell"], format!("delayed cancel q {a}\ndelayed list q\n").as_bytes());
    assert!(shell.text().starts_with(&b), "{shell}");
    broker.run(&["delayed", "cancel", "q", &a, &b]).refused(1, &["no pending delayed put", "1 cancelled"]);
    broker.run(&["delayed", "cancel", "q", &c, "nonsense"]).refused(2, &["invalid handle"]);
    broker.run(&["delayed", "cancel", "q"]).refused(2, &["handle"]);
    assert_eq!(handles(&broker).unwrap(), [c]);
}

#[test]
fn invalid_requests_are_rejected() {
    let broker = broker();
    let mut gateway = broker.gateway();
    for due_ms in [now_ms() + 367 * 24 * HOUR_MS, i64::MAX] {
        assert!(refusal(put_at(&mut gateway, 0, due_ms, "v")).message.contains("at most a year"));
    }
    for (after, limit) in [("", 0), ("", -1), ("", 10_001), ("nonsense", 1)] {
        assert_eq!(refusal(gateway.list_delayed("q".into(), after.into(), limit)).code, TErrorCode::INVALID);
    }
    for handle in ["0".repeat(32), "7".repeat(32)] {
        assert_eq!(refusal(gateway.cancel_delayed("q".into(), handle)).code, TErrorCode::NOT_FOUND);
    }
    assert!(!broker.data().join("queues/q/delayed").exists());
}

#[test]
fn a_repeated_put_returns_the_same_handle_after_a_kill() {
    let mut broker = broker();
    let put = |value| ["put", "q", "--topic", "t", "--delay", "1h", "--idempotency-key", "k", "--format", "json", value];
    let first = broker.run(&put("v")).json();
    broker.kill();
    broker.restart();
    let again = broker.run(&put("v")).json();
    assert_eq!((&again["handle"], again["duplicate"].as_bool()), (&first["handle"], Some(true)));
    broker.run(&put("other")).refused(1, &["different content"]);
    assert_eq!(broker.status("q").delayed_messages, Some(1));
}

#[test]
fn a_cancellation_that_races_the_release_reports_the_winner() {
    let broker = broker();
    let (mut gateway, mut released) = (broker.gateway(), Vec::new());
    for n in 0..100 {
        let handle = put_at(&mut gateway, 0, now_ms() + n % 8, &n.to_string()).unwrap();
        if let error @ Err(_) = gateway.cancel_delayed("q".into(), handle) {
            assert_eq!(refusal(error).code, TErrorCode::NOT_FOUND);
            released.push(n.to_string());
        }
    }
    assert!(handles(&broker).unwrap().is_empty());
    assert_eq!(texts(&broker, 0), released);
}

#[test]
fn kills_during_releases_lose_nothing_and_repeat_nothing() {
    let (mut broker, mut expected, mut due_ms) = (broker(), Vec::new(), 0);
    for _ in 0..scaled(4) {
        let mut gateway = broker.gateway();
        for _ in 0..60 {
            due_ms = now_ms().max(due_ms) + 2;
            expected.push(due_ms.to_string());
            put_at(&mut gateway, 0, due_ms, &due_ms.to_string()).unwrap();
        }
        broker.kill();
        broker.restart();
    }
    wait("all are released without a request", PATIENCE, || texts(&broker, 0).len() >= expected.len());
    wait_for_pending(&broker, 0);
    assert_eq!(texts(&broker, 0), expected);
}

#[test]
fn a_disabled_queue_holds_due_messages() {
    let broker = broker();
    put_at(&mut broker.gateway(), 0, now_ms() + 5000, "v").unwrap();
    broker.admin().disable_queue("q".into()).unwrap();
    wait("it is overdue", PATIENCE, || broker.metrics().sum("hqueue_delayed_overdue_seconds", &[]) >= 1.0);
    assert_eq!(handles(&broker).unwrap().len(), 1);
    broker.admin().enable_queue("q".into()).unwrap();
    wait("it is released", PATIENCE, || texts(&broker, 0) == ["v"]);
}

#[test]
fn the_size_limit_bounds_pending_messages_and_a_full_queue_holds_them() {
    let (broker, consumer) = (Broker::start(), Consumer::start());
    let flags = ["--max-bytes", "100000", "--when-full", "drop_oldest", "--keep-unread"];
    broker.run(&[&["create", "q", "--partitions", "2", "--ttl", "1h"], &flags[..]].concat()).text();
    broker.subscribe("q", "s", &consumer.address(), &[]);
    broker.run(&["pause", "q", "s"]).text();
    let (mut gateway, value) = (broker.gateway(), "x".repeat(60_000));
    broker.put("q", 0, &[&value]);
    let handle = put_at(&mut gateway, 0, now_ms(), &value).unwrap();
    wait("the status says why", PATIENCE, || has_warning(&broker, &handle));
    assert_eq!(refusal(put_at(&mut gateway, 1, now_ms(), &value)).code, TErrorCode::NO_SPACE);
    broker.run(&["resume", "q", "s"]).text();
    wait("both are pushed", PATIENCE, || consumer.count() == 2 && !has_warning(&broker, "delayed"));
    put_at(&mut gateway, 1, now_ms() + HOUR_MS, &value).unwrap();
}

#[test]
fn truncate_and_drop_delete_pending_messages() {
    let mut broker = broker();
    put_at(&mut broker.gateway(), 0, now_ms() + HOUR_MS, "truncated").unwrap();
    broker.admin().truncate_queue("q".into()).unwrap();
    assert_eq!(broker.status("q").delayed_messages, Some(0));
    let handle = put_at(&mut broker.gateway(), 0, now_ms() + HOUR_MS, "dropped").unwrap();
    broker.kill();
    broker.restart();
    assert_eq!(handles(&broker).unwrap(), [handle]);
    broker.admin().disable_queue("q".into()).unwrap();
    broker.admin().drop_queue("q".into()).unwrap();
    broker.create("q", 2);
    assert!(handles(&broker).unwrap().is_empty());
    assert!(
        !broker.files().iter().any(|(path, _)| path
            .strip_prefix(broker.data())
            .unwrap_or(path)
            .to_string_lossy()
            .contains("delayed"))
    );
}

#[test]
fn a_flipped_bit_costs_one_put_and_is_reported_until_its_note_is_deleted() {
    let mut broker = broker();
    let [first, _, last] =
        ["first", "unlucky", "last"].map(|value| put_at(&mut broker.gateway(), 0, now_ms() + HOUR_MS, value).unwrap());
    broker.stop();
    let dir = broker.data().join("queues/q/delayed");
    let mut bytes = std::fs::read(dir.join("journal")).unwrap();
    let at = bytes.windows(7).position(|window| window == b"unlucky").unwrap();
    bytes[at] ^= 1;
    std::fs::write(dir.join("journal"), bytes).unwrap();
    broker.restart();
    wait_for_pending(&broker, 2);
    broker.kill();
    broker.restart();
    assert_eq!(handles(&broker).unwrap(), [first, last]);
    assert!(has_warning(&broker, "damaged in its delayed messages"));
    std::fs::remove_file(dir.join("damage")).unwrap();
    assert!(!has_warning(&broker, "damaged"));
}

#[test]
fn a_missing_directory_is_reported_until_it_is_restored() {
    let mut broker = broker();
    put_at(&mut broker.gateway(), 0, now_ms() + HOUR_MS, "v").unwrap();
    broker.stop();
    let (dir, aside) = (broker.data().join("queues/q/delayed"), broker.data().join("aside"));
    std::fs::rename(&dir, &aside).unwrap();
    broker.restart();
    wait("the status says so", PATIENCE, || has_warning(&broker, "missing"));
    assert!(refusal(handles(&broker)).message.contains("missing"));
    broker.put("q", 0, &["other puts are not affected"]);
    std::fs::rename(&aside, &dir).unwrap();
    wait("it is loaded", PATIENCE, || broker.status("q").delayed_messages == Some(1) && !has_warning(&broker, "missing"));
}

#[test]
fn put_splits_lines_to_fit_the_limit_unless_they_share_a_key() {
    let (broker, lines) = (broker(), "x\n".repeat(70_000));
    let put = ["put", "q", "--topic", "t", "--delay", "1h", "-"];
    broker.run_with(&put, lines.as_bytes()).text();
    broker.run_with(&[&put[..6], &["--idempotency-key", "k", "-"]].concat(), lines.as_bytes()).refused(1, &["too large"]);
    assert_eq!(broker.status("q").delayed_messages, Some(70_000));
}

#[test]
fn put_sends_lines_that_arrive_without_a_pause() {
    let broker = broker();
    let words = broker.words(&["put", "q", "--topic", "t", "--delay", "1h", "-"]);
    let mut put = Command::new(hqueue()).args(words).stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    wait("some are stored", PATIENCE, || {
        put.stdin.as_mut().unwrap().write_all(b"line\n").unwrap();
        broker.status("q").delayed_messages > Some(0)
    });
    assert!(put.wait().unwrap().success());
}
