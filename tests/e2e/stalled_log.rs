//! A broker whose standard error is not being read keeps serving.

use hqueue_tests::{Broker, PATIENCE, Setup, wait};

#[test]
fn a_full_pipe_drops_lines_and_blocks_neither_puts_nor_shutdown() {
    let folder = tempfile::tempdir().unwrap();
    let pipe = folder.path().join("pipe").display().to_string();
    // Opened for reading and writing, the pipe has a reader that never reads.
    let before = format!("export HQUEUE_LOG=debug && mkfifo '{pipe}' && exec 2<>'{pipe}' 1>&2");
    let mut broker = Broker::with(Setup { before: Some(before), ..Setup::default() });
    broker.create("q", 1);
    wait("lines are dropped", PATIENCE, || {
        // Each closed connection logs a line.
        (0..500).for_each(|_| drop(broker.gateway()));
        broker.metrics().sum("hqueue_log_lines_dropped_total", &[]) > 0.0
    });
    broker.put("q", 0, &["still served"]);
    assert_eq!(broker.scan("q", 0).len(), 1);
    broker.stop();
}

#[test]
fn queued_lines_are_written_before_exit() {
    let mut broker = Broker::start();
    broker.stop();
    assert!(broker.log().trim_end().ends_with("stopped"), "{}", broker.log());
}
