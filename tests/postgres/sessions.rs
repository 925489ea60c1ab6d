//! The coordinator's sessions when the network, the server or its standby fails.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_coordination::{CoordinationError, Coordinator, Node, NodeKind, Observed, SessionState};
use hqueue_postgres::{ErrorKind, PostgresCoordinator};
use hqueue_tests::PATIENCE;
use hqueue_tests::postgres::Postgres;
use hqueue_tests::zookeeper::{Proxy, Way};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::connecting::{assert_fails, open};

/// A session that never expires during a test.
const LONG: Duration = Duration::from_secs(600);
const SHORT: Duration = Duration::from_secs(9);
const WAITING_FOR_STANDBY: &str = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'";

async fn connect(url: &str, session_timeout: Duration) -> Arc<PostgresCoordinator> {
    Arc::new(PostgresCoordinator::connect(&open(url).await.unwrap(), session_timeout).await.unwrap())
}

async fn until<T: Clone>(mut receiver: watch::Receiver<T>, condition: impl FnMut(&T) -> bool) -> T {
    timeout(2 * PATIENCE, receiver.wait_for(condition)).await.expect("the condition holds in time").unwrap().clone()
}

/// Waits for a session other than `former`.
async fn session(coordinator: &PostgresCoordinator, former: Option<i64>) -> i64 {
    match until(coordinator.session(), |state| matches!(state, SessionState::Held { id, .. } if Some(*id) != former)).await {
        SessionState::Held { id, .. } => id,
        other => panic!("{other:?}"),
    }
}

fn has(payload: &[u8]) -> impl Fn(&Observed<Option<Node>>) -> bool {
    move |seen| matches!(seen, Observed::Seen(Some(node)) if node.payload == payload)
}

fn proxy_to(server: &Postgres) -> (Proxy, String) {
    let proxy = Proxy::to(([127, 0, 0, 1], server.port()).into());
    let url = Postgres::url_of(&[proxy.address().port()]);
    (proxy, url)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_that_is_cut_off_ends_after_its_lease_and_its_watches_catch_up() {
    let server = Postgres::start();
    let (proxy, url) = proxy_to(&server);
    let (cut_off, other) = (connect(&url, SHORT).await, connect(&server.url(), SHORT).await);
    let first = cut_off.create("/owner", b"first", NodeKind::Ephemeral).await.unwrap().session;
    let (stale, current) = (cut_off.watch_node("/owner"), other.watch_node("/owner"));
    until(stale.clone(), has(b"first")).await;
    until(current.clone(), has(b"first")).await;

    proxy.set(Way::Held);
    let late = cut_off.create("/late", b"", NodeKind::Persistent);
    let takeover = async {
        until(current, |seen| *seen == Observed::Seen(None)).await;
        let state = *cut_off.session().borrow();
        assert!(!matches!(state, SessionState::Held { lease_until, .. } if lease_until > Some(Instant::now())), "{state:?}");
        other.create("/owner", b"second", NodeKind::Persistent).await.unwrap();
    };
    assert!(matches!(tokio::join!(late, takeover).0, Err(CoordinationError::Away(_))));

    proxy.set(Way::Open);
    session(&cut_off, first).await;
    until(stale, has(b"second")).await;
    assert_eq!(other.get("/late").await, Ok(None), "a write of an expired session is rejected");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metadata_survives_a_restart_and_a_promotion() {
    let primary = Postgres::start();
    let standby = primary.synchronous_standby();
    let coordinator = connect(&Postgres::url_of(&[primary.port(), standby.port()]), LONG).await;
    let watched = coordinator.watch_node("/n");
    coordinator.create("/n", b"0", NodeKind::Persistent).await.unwrap();
    let first = session(&coordinator, None).await;
    primary.restart();
    let second = session(&coordinator, Some(first)).await;
    assert_eq!(coordinator.set("/n", b"1", Some(0)).await, Ok(1));
    primary.crash();
    standby.promote();
    session(&coordinator, Some(second)).await;
    connect(&standby.url(), LONG).await.set("/n", b"2", Some(1)).await.unwrap();
    until(watched, has(b"2")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_that_the_standby_did_not_confirm_is_unknown() {
    let primary = Postgres::start_with(&["synchronous_commit = off"]);
    let standby = primary.synchronous_standby();
    let coordinator = connect(&primary.url(), LONG).await;
    standby.stop();
    let writer = Arc::clone(&coordinator);
    let write = tokio::spawn(async move { writer.create("/n", b"", NodeKind::Persistent).await });
    primary.wait_until(&format!("SELECT count(pg_cancel_backend(pid)) {WAITING_FOR_STANDBY}"), "1");
    let error = write.await.unwrap().unwrap_err();
    assert!(error.may_have_happened(), "{error}");
    primary.wait_until("SELECT count(*) FROM hqueue.nodes WHERE path = '/n'", "1");
    assert!(coordinator.get("/n").await.is_err(), "the node is visible, but a failover would lose it");
    standby.resume();
    until(coordinator.watch_node("/n"), has(b"")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_primary_keeps_one_backend_and_is_left_for_the_promoted_standby() {
    let primary = Postgres::start();
    let standby = primary.synchronous_standby();
    let coordinator = connect(&Postgres::url_of(&[primary.port(), standby.port()]), SHORT).await;
    standby.stop();
    let names_the_standby = async {
        while !coordinator.get("/").await.is_err_and(|error| error.to_string().contains("waiting for its synchronous standby")) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(PATIENCE, names_the_standby).await.unwrap();
    assert_eq!(primary.sql(&format!("SELECT count(*) {WAITING_FOR_STANDBY} AND usename = 'hqueue'")), "1");
    primary.wait_until(&format!("SELECT count(*) {WAITING_FOR_STANDBY} AND query_start < now() - interval '10 s'"), "1");
    assert_fails(open(&primary.url()).await, ErrorKind::Unavailable, "waiting for its synchronous standby");
    // Without its connection settings it does not return to the primary.
    standby.write("data/postgresql.auto.conf", "");
    standby.resume();
    standby.promote();
    session(&coordinator, None).await;
    coordinator.create("/n", b"", NodeKind::Persistent).await.unwrap();
    assert_eq!(standby.sql("SELECT count(*) FROM hqueue.nodes WHERE path = '/n'"), "1");
}

#[tokio::test]
async fn concurrent_writes_share_commits_and_fail_one_by_one() {
    let server = Postgres::start();
    let (proxy, url) = proxy_to(&server);
    let coordinator = connect(&url, LONG).await;
    let paths: Vec<_> = (0..32).map(|n| format!("/{n}")).collect();
    for path in &paths {
        coordinator.create(path, b"", NodeKind::Persistent).await.unwrap();
    }
    proxy.set(Way::Held);
    let mut writes: Vec<_> = paths.iter().map(|path| coordinator.set(path, b"x", Some((path == "/7").into()))).collect();
    for write in &mut writes {
        assert!(futures_util::FutureExt::now_or_never(tokio::task::unconstrained(write)).is_none());
    }
    proxy.set(Way::Open);
    for (path, result) in paths.iter().zip(join_all(writes).await) {
        let conflict = CoordinationError::BadVersion { path: path.clone(), wanted: 1, found: 0 };
        assert_eq!(result, if path == "/7" { Err(conflict) } else { Ok(1) });
    }
    assert_eq!(server.sql("SELECT count(DISTINCT xmin::text) <= 2 FROM hqueue.nodes WHERE version = 1"), "t");
}

#[tokio::test]
async fn an_idle_session_sends_only_renewals() {
    let server = Postgres::start();
    let coordinator = connect(&server.url(), SHORT).await;
    let (node, children) = (coordinator.watch_node("/n"), coordinator.watch_children("/"));
    until(node.clone(), |seen| *seen != Observed::Pending).await;
    until(children.clone(), |seen| *seen != Observed::Pending).await;
    server.configure(&["log_statement = all"]);
    server.reload();
    let log = || std::fs::read_to_string(server.directory().join("log")).unwrap();
    hqueue_tests::wait("three renewals", PATIENCE, || log().matches("UPDATE sessions").count() >= 3);
    assert!(!log().contains("nodes"), "{}", log());
}

#[tokio::test]
async fn a_missing_tree_is_not_an_empty_one() {
    let server = Postgres::start();
    let database = open(&server.url()).await.unwrap();
    for damage in ["TRUNCATE hqueue.nodes", "DROP TABLE hqueue.nodes"] {
        server.sql(damage);
        open(&server.url()).await.unwrap();
        let error = PostgresCoordinator::connect(&database, LONG).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Missing, "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_ends_the_session_even_if_the_dump_has_its_last_renewal() {
    let server = Postgres::start();
    let coordinator = connect(&server.url(), SHORT).await;
    let first = session(&coordinator, None).await;
    server.sql(
        "LOCK hqueue.sessions; CREATE TEMPORARY TABLE dump AS TABLE hqueue.sessions;
         DELETE FROM hqueue.sessions; INSERT INTO hqueue.sessions TABLE dump",
    );
    assert_ne!(session(&coordinator, Some(first)).await, first);
}
