//! Behind a real PgBouncer.

use std::net::TcpStream;
use std::process::{Child, Stdio};

use hqueue_postgres::ErrorKind;
use hqueue_tests::postgres::Postgres;
use hqueue_tests::{PATIENCE, free_port, wait};

use crate::connecting::{assert_fails, open};

/// The shell ends PgBouncer when its standard input ends.
pub(crate) struct PgBouncer {
    keeper: Child,
    pub(crate) url: String,
}

impl PgBouncer {
    pub(crate) fn start(server: &Postgres, settings: &str) -> Self {
        let port = free_port();
        server.write("users", "\"hqueue\" \"secret\"\n");
        let common =
            format!("listen_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\nauth_type = trust\nauth_file = users");
        let config = format!("[databases]\nhqueue = host=127.0.0.1 port={}\n[pgbouncer]\n{common}\n{settings}\n", server.port());
        let mut keeper = server.command("sh");
        keeper.args(["-c", r#"/usr/sbin/pgbouncer -q "$1" & read -r _; kill -9 $!; wait"#, "sh"]);
        let keeper = keeper.arg(server.write("pgbouncer.ini", &config)).stdin(Stdio::piped()).spawn().unwrap();
        let pooler = Self { keeper, url: Postgres::url_of(&[port]) };
        wait("PgBouncer listens", PATIENCE, || TcpStream::connect(("127.0.0.1", port)).is_ok());
        pooler
    }
}

impl Drop for PgBouncer {
    fn drop(&mut self) {
        let _ = self.keeper.wait();
    }
}

#[tokio::test]
async fn transaction_pooling_is_named_and_session_pooling_works() {
    let server = Postgres::start();
    for settings in [
        "pool_mode = transaction",
        "pool_mode = transaction\ndefault_pool_size = 1",
        "pool_mode = transaction\nserver_round_robin = 1\nmin_pool_size = 2",
        "pool_mode = statement",
    ] {
        let pooler = PgBouncer::start(&server, settings);
        assert_fails(open(&pooler.url).await, ErrorKind::TransactionPooler, "PgBouncer with pool_mode = transaction");
    }
    let pooler = PgBouncer::start(&server, "pool_mode = session");
    open(&pooler.url).await.unwrap();
    assert_eq!(server.sql("SELECT path FROM hqueue.nodes"), "/");
}

#[tokio::test]
async fn a_wrong_password_is_not_retried_at_the_start() {
    let server = Postgres::start();
    let pooler = PgBouncer::start(&server, "auth_type = md5");
    open(&format!("{}?password=secret", pooler.url)).await.unwrap();
    assert_fails(open(&format!("{}?password=wrong", pooler.url)).await, ErrorKind::Configuration, "authentication failed");
}

/// A busy pooler sometimes hands out its backends so that each client seems to have its own. Here the process ids always look so.
#[tokio::test]
#[ignore = "slow"]
async fn a_transaction_pooler_cannot_pass_by_chance_and_keeps_no_setting() {
    let server = Postgres::start();
    server.sql("CREATE SEQUENCE turns; GRANT ALL ON turns TO hqueue; ALTER ROLE hqueue SET search_path = public, pg_catalog");
    server.sql("CREATE FUNCTION public.pg_backend_pid() RETURNS int LANGUAGE sql AS $$ SELECT nextval('turns')::int % 2 $$");
    let pooler = PgBouncer::start(&server, "pool_mode = transaction\ndefault_pool_size = 1");
    assert_fails(open(&pooler.url).await, ErrorKind::TransactionPooler, "transaction pooler");
    let left =
        "SELECT name FROM pg_settings WHERE source = 'session' AND name <> 'application_name' AND name <> 'client_encoding'
                UNION SELECT pg_listening_channels() UNION SELECT name FROM pg_prepared_statements";
    assert_eq!(server.run("psql", &["-XAt", "-c", left, &pooler.url]), "");
}
