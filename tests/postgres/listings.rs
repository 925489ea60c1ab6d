//! A change among many nodes does not read their siblings.

use std::time::Duration;

use futures_util::future::try_join_all;
use hqueue_coordination::{Coordinator, NodeKind, Observed};
use hqueue_postgres::PostgresCoordinator;
use hqueue_tests::PATIENCE;
use hqueue_tests::postgres::Postgres;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::connecting::open;

async fn session(url: &str) -> PostgresCoordinator {
    PostgresCoordinator::connect(&open(url).await.unwrap(), Duration::from_secs(120)).await.unwrap()
}

fn names(numbers: std::ops::Range<u32>) -> Vec<String> {
    numbers.map(|n| format!("{n:04}")).collect()
}

async fn create(coordinator: &PostgresCoordinator, names: &[String], kind: NodeKind) {
    let paths: Vec<_> = names.iter().map(|name| format!("/p/{name}")).collect();
    try_join_all(paths.iter().map(|path| coordinator.create(path, b"", kind))).await.unwrap();
}

async fn shows(listing: &mut watch::Receiver<Observed<Option<Vec<String>>>>, names: Vec<String>) {
    let expected = Observed::Seen(Some(names));
    timeout(PATIENCE, listing.wait_for(|seen| *seen == expected)).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_long_listing_is_read_once_and_follows_every_change() {
    let server = Postgres::start_with(&["fsync = off", "shared_preload_libraries = 'pg_stat_statements'"]);
    server.sql("CREATE EXTENSION pg_stat_statements");
    let own = session(&server.url()).await;
    let other = session(&server.url()).await;
    own.create("/p", b"", NodeKind::Persistent).await.unwrap();
    create(&own, &names(1..200), NodeKind::Persistent).await;
    // Its notifications arrive before this answer.
    own.get("/p").await.unwrap();
    let mut listing = own.watch_children("/p");
    shows(&mut listing, names(1..200)).await;

    create(&own, &names(0..1), NodeKind::Persistent).await;
    shows(&mut listing, names(0..200)).await;
    other.delete("/p/0100", None).await.unwrap();
    create(&other, &names(100..101), NodeKind::Persistent).await;
    other.delete("/p/0199", None).await.unwrap();
    shows(&mut listing, names(0..199)).await;
    assert_eq!(own.children_with_prefix("/p", "010").await.unwrap(), names(100..110));
    assert_eq!(server.sql("SELECT sum(calls) FROM pg_stat_statements WHERE query LIKE '%child.parent%'"), "1");

    // The end of a session deletes more nodes at once than are read singly.
    create(&other, &names(199..2000), NodeKind::Ephemeral).await;
    shows(&mut listing, names(0..2000)).await;
    other.close().await;
    shows(&mut listing, names(0..199)).await;
}
