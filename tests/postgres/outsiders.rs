//! Publications and grants that a new table breaks, and the remedies in `docs/postgres.md`.

use hqueue_protocol::generated::THQueueAdminServiceSyncClient;
use hqueue_tests::postgres::Postgres;
use hqueue_tests::{Broker, PATIENCE, wait};

use crate::cluster::{setup, table};

/// The SQL block of the manual that contains `words`.
fn remedy(words: &str) -> &'static str {
    let blocks = include_str!("../../docs/postgres.md").split("```sql\n").skip(1);
    blocks.filter_map(|rest| rest.split("```").next()).find(|block| block.contains(words)).expect("the block exists")
}

fn has_notice(broker: &Broker, words: &str) -> bool {
    let problems = broker.admin().cluster_status().unwrap().problems.unwrap_or_default();
    let found = problems.iter().find(|problem| problem.text.as_ref().unwrap().contains(words));
    found.inspect(|problem| assert_eq!(problem.severity.as_deref(), Some("notice"))).is_some()
}

fn dump(server: &Postgres, role: &str, arguments: &[&str]) -> String {
    let url = format!("postgres://{role}@127.0.0.1:{}/hqueue", server.port());
    server.run("pg_dump", &[arguments, &["--no-owner", &url]].concat())
}

fn copy_schema(primary: &Postgres, replica: &Postgres, selection: &[&str]) {
    let script = dump(primary, "postgres", &[&["--schema-only"], selection].concat());
    let file = replica.write("schema.sql", &script);
    let url = format!("postgres://postgres@127.0.0.1:{}/hqueue", replica.port());
    replica.run("psql", &["-Xq", "-v", "ON_ERROR_STOP=1", "-f", file.to_str().unwrap(), &url]);
}

#[test]
fn a_publication_of_all_tables_is_reported_and_its_replica_can_be_repaired() {
    let primary = Postgres::start_with(&["wal_level = logical"]);
    let replica = Postgres::start();
    let broker = Broker::with(setup(&primary.url(), "10s"));
    primary.sql("CREATE TABLE orders (id int PRIMARY KEY)");
    copy_schema(&primary, &replica, &[]);
    assert!(!has_notice(&broker, "publication"));
    primary.sql("CREATE PUBLICATION everything FOR ALL TABLES");
    let source = format!("host=127.0.0.1 port={} user=postgres dbname=hqueue", primary.port());
    replica.sql(&format!("CREATE SUBSCRIPTION copy CONNECTION '{source}' PUBLICATION everything"));
    replica.wait_until("SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel", "t");
    wait("there is a notice", PATIENCE, || has_notice(&broker, "publication \"everything\""));

    broker.create("q", 1);
    broker.put("q", 0, &["stops the replica"]);
    let new_table = table(&broker, "q");
    let names_it = |line: &str| line.contains("postgres_new_table") && line.contains(&new_table);
    wait("the table is logged", PATIENCE, || broker.log().lines().any(names_it));
    replica.wait_until("SELECT apply_error_count > 0 FROM pg_stat_subscription_stats", "t");

    primary.sql(remedy("CREATE PUBLICATION"));
    copy_schema(&primary, &replica, &["--table", &format!("hqueue.{new_table}")]);
    broker.create("later", 1);
    broker.put("later", 0, &["is not published"]);
    primary.sql("INSERT INTO orders VALUES (1)");
    replica.wait_until("SELECT count(*) FROM orders", "1");
    assert!(!has_notice(&broker, "publication"));

    primary.sql("CREATE PUBLICATION listed FOR TABLE hqueue.queues; CREATE PUBLICATION whole FOR TABLES IN SCHEMA hqueue");
    wait("the schema's publication has a notice", PATIENCE, || has_notice(&broker, "publication \"whole\""));
    assert!(!has_notice(&broker, "listed"));
}

#[test]
fn a_role_with_grants_on_single_tables_is_reported_until_it_can_read_new_ones() {
    let server = Postgres::start();
    let broker = Broker::with(setup(&server.url(), "10s"));
    server.sql(
        "CREATE ROLE backup LOGIN; CREATE ROLE reader LOGIN; GRANT USAGE ON SCHEMA hqueue TO backup;
         GRANT SELECT ON ALL TABLES IN SCHEMA hqueue TO backup, reader; GRANT SELECT ON ALL SEQUENCES IN SCHEMA hqueue TO backup",
    );
    wait("both have a notice", PATIENCE, || has_notice(&broker, "role \"backup\"") && has_notice(&broker, "role \"reader\""));
    broker.create("q", 1);
    wait("it is logged", PATIENCE, || broker.log().contains("postgres_new_table"));

    server.sql(remedy("ALTER DEFAULT PRIVILEGES"));
    server.sql("GRANT pg_read_all_data TO reader");
    broker.create("later", 1);
    wait("the notices end", PATIENCE, || !has_notice(&broker, "PostgreSQL role"));
    for role in ["backup", "reader"] {
        assert!(dump(&server, role, &["--schema", "hqueue"]).contains(&table(&broker, "later")));
    }
}
