//! Nothing confidential reaches a broker's log.

use hqueue_tests::postgres::Postgres;
use hqueue_tests::{Broker, Setup};

use crate::cluster::setup;

#[test]
fn a_debug_log_shows_neither_the_password_nor_the_parameters_of_statements() {
    let url = Postgres::shared_url().replace("hqueue@", "hqueue:hunter2@");
    let mut broker = Broker::with(Setup { before: Some("export HQUEUE_LOG=debug".to_owned()), ..setup(&url, "10s") });
    broker.create("q", 1);
    broker.put("q", 0, &["value"]);
    broker.stop();
    let log = broker.log();
    assert!(log.contains("preparing query"), "the driver's debug lines are in the log");
    assert!(!log.contains("hunter2") && !log.contains("with parameters"));
}
