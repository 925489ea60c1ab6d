//! The included alert rules and dashboard, on the scrapes of real relays.

use hqueue_tests::alerts::assert_alerts;
use hqueue_tests::{PATIENCE, wait};

use super::rig::{database, put_numbers, relay, wait_for_state, wait_for_status};

#[test]
#[ignore = "needs promtool"]
fn each_way_to_hold_rows_back_has_an_alert_and_an_event() {
    let server = database();
    let broker = relay(&server);
    broker.create("q", 1);
    wait_for_state(&broker, "active");
    let healthy = broker.metrics();

    put_numbers(&server, "missing", 1);
    server.sql("SELECT hqueue_outbox.put('q', 't', repeat('v', 5000000))");
    wait_for_status(&broker, "1 waiting row for queue missing");
    wait_for_status(&broker, "1 failed row");
    let stuck = broker.metrics();
    assert_alerts(&healthy, &stuck, &["OutboxRowsWaiting", "OutboxRowsFailed"]);
    for rest in include_str!("../../../packaging/grafana/dashboard.json").split("hqueue_outbox_").skip(1) {
        let name: String = rest.chars().take_while(|c| c.is_ascii_lowercase() || *c == '_').collect();
        assert!(stuck.samples.keys().any(|series| series.starts_with(&format!("hqueue_outbox_{name}{{"))), "{name}");
    }
    wait("the waiting row is logged", PATIENCE, || broker.log().contains("outbox_rows_waiting"));

    server.sql("UPDATE hqueue_outbox.owner SET cluster = 'another'");
    wait_for_state(&broker, "refused");
    assert_alerts(&healthy, &broker.metrics(), &["OutboxNotRelayed", "OutboxContested"]);

    server.stop();
    wait_for_state(&broker, "failed");
    assert_alerts(&healthy, &broker.metrics(), &["OutboxNotRelayed", "OutboxRelayFailing"]);
    assert!(["outbox_rows_failed", "outbox_refused", "outbox_relay_failed"].iter().all(|event| broker.log().contains(event)));
}
