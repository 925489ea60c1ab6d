//! Input is read as people type and save it.

use crate::support::{Broker, hqueue, run};

fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// The values of a topic, escaped as `scan` prints them.
fn values(broker: &Broker, topic: &str) -> Vec<String> {
    broker.run(&["scan", "q", "--topic", topic]).lines().map(|line| line.rsplit('\t').next().unwrap().to_owned()).collect()
}

#[test]
fn put_decodes_text_unless_told_to_keep_the_bytes() {
    let broker = Broker::start();
    broker.create("q", 1);
    broker.run_with(&["put", "q", "--topic", "text", "--file", "-"], &utf16("Zoë\r\ntwo\r\n"));
    assert_eq!(values(&broker, "text"), ["Zoë", "two"]);
    broker.run_with(&["put", "q", "--topic", "raw", "--raw", "-"], b"\xff\xfea\r\nb\r");
    assert_eq!(values(&broker, "raw"), [r"\xff\xfea\r", r"b\r"]);
    broker.run_with(&["put", "q", "--topic", "whole", "--whole", "--file", "-"], b"\xff\xfea\r\n");
    assert_eq!(values(&broker, "whole"), [r"\xff\xfea\r\n"]);
}

#[test]
fn scripts_and_the_demo_read_windows_files() {
    let broker = Broker::start();
    broker.run_with(&["shell"], &utf16("create 'q', 1, 7d # one week\r\nput q --topic t Zoë # not a message\r\n"));
    assert_eq!(values(&broker, "t"), ["Zoë"]);
    assert_eq!(broker.json(&["describe", "q"])["ttl_seconds"], 604_800);
    let demo = run(&mut hqueue(&["demo", "-"]), &utf16("Zoë\r\n"));
    assert!(demo.out.ends_with(" ms  Zoë\n") && demo.out.lines().count() == 1, "{demo:?}");
}

#[test]
fn values_that_look_like_something_else_stay_literal_with_a_warning() {
    let broker = Broker::start();
    broker.create("q", 1);
    for topic in ["a,b", "*", " b"] {
        for words in [&["put", "q", "--topic", topic, "v"][..], &["scan", "q", "--topic", topic]] {
            let done = broker.try_run(words);
            assert!(done.out.lines().count() == 1 && done.err.contains("warning"), "{done:?}");
        }
    }
    for (input, says) in [(&b"a\nb\rc\n"[..], "CR inside a line"), (b"\xff\xfea\0b", "U+FFFD")] {
        let done = run(&mut broker.command(&["put", "q", "--topic", "odd", "-"]), input);
        assert!(done.code == 0 && done.err.contains(says), "{done:?}");
    }
    assert_eq!(broker.try_run(&["shell", "-e", "put q --topic t v #my note"]).code, 1);
    assert!(broker.try_run(&["shell", "-e", "put q --topic t #tag"]).err.contains("#tag is read as a value"));
    assert_eq!(broker.try_run(&["shell", "-e", "put q --topic t '#quoted'"]).err, "");
    assert_eq!(values(&broker, "t"), ["#tag", "#quoted"]);
}

#[test]
fn connect_needs_no_scheme() {
    let broker = Broker::start();
    broker.create("q", 1);
    let done = run(&mut hqueue(&["list-subscribers", "q", "--connect", &broker.address.to_string(), "--format", "JSON"]), b"");
    assert_eq!(done.out, "{\"subscribers\":[]}\n", "{done:?}");
}
