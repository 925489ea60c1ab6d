//! The coordinator passes the conformance suite.

use std::sync::Arc;
use std::time::Duration;

use hqueue_coordination::conformance::Harness;
use hqueue_coordination::{SharedCoordinator, coordinator_conformance};
use hqueue_postgres::{Database, PostgresCoordinator};
use hqueue_tests::postgres::Postgres;

use crate::connecting::open;

struct OnPostgres {
    database: Database,
    coordinator: SharedCoordinator,
}

/// Its timeout is longer than the suite's patience, so no test passes because a session expired.
async fn session(database: &Database) -> SharedCoordinator {
    Arc::new(PostgresCoordinator::connect(database, Duration::from_secs(120)).await.unwrap())
}

impl Harness for OnPostgres {
    const PATIENCE: Duration = hqueue_tests::PATIENCE;

    async fn start() -> Self {
        let database = open(&Postgres::shared_url()).await.unwrap();
        Self { coordinator: session(&database).await, database }
    }

    fn coordinator(&self) -> SharedCoordinator {
        Arc::clone(&self.coordinator)
    }

    async fn second_session(&self) -> Option<SharedCoordinator> {
        Some(session(&self.database).await)
    }

    async fn restart(self) -> Self {
        self.coordinator.close().await;
        Self { coordinator: session(&self.database).await, ..self }
    }
}

coordinator_conformance!(OnPostgres);
