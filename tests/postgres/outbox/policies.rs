//! Row level security on the outbox's tables.

use hqueue_tests::{Broker, PATIENCE, wait};

use super::guide::block;
use super::rig::{Psql, database, numbers, put_numbers, values, wait_for_state, wait_for_status, wait_until_relayed};

#[test]
fn rows_wait_with_a_warning_until_the_relay_reaches_all_of_them() {
    let server = database();
    server.sql(&format!("CREATE ROLE application; CREATE ROLE relay LOGIN; {}", block("GRANT USAGE")));
    server.sql("ALTER TABLE hqueue_outbox.messages ENABLE ROW LEVEL SECURITY");
    server.sql("CREATE POLICY application ON hqueue_outbox.messages TO application USING (true)");
    let broker = Broker::with_flags(&["--outbox", &server.url().replace("hqueue@", "relay@")]);
    broker.create("q", 1);
    put_numbers(&server, "q", 2);
    wait_for_status(&broker, "hqueue_outbox.messages can hide rows from the relay's SELECT");
    server.sql("CREATE POLICY reads ON hqueue_outbox.messages FOR SELECT TO relay USING (true)");
    wait_for_status(&broker, "hqueue_outbox.messages can hide rows from the relay's DELETE");
    assert_eq!(values(&broker, "q"), numbers(0));
    server.sql("CREATE POLICY relay ON hqueue_outbox.messages TO relay USING (true)");
    wait_until_relayed(&server);
    wait_for_state(&broker, "active");

    // The policy appears while the relay is active.
    Psql::open(&server).run(
        "BEGIN; CREATE POLICY keep ON hqueue_outbox.messages AS RESTRICTIVE FOR DELETE USING (false);
        SELECT hqueue_outbox.put('q', 't', '3'); COMMIT",
    );
    wait("the relay fails", PATIENCE, || broker.run(&["status", "q", "--check"]).err.contains("row level security"));
    server.sql("DROP POLICY keep ON hqueue_outbox.messages");
    wait_until_relayed(&server);
    assert_eq!(values(&broker, "q"), numbers(3));
}
