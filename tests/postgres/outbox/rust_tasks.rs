//! The Rust SDK enqueues in a transaction of `tokio-postgres`.

use std::time::{Duration, SystemTime};

use hqueue::tasks::{JobOptions, Task, Tasks, TransactionError};
use serde_json::{Value, json};

use super::rig::{database, relay, values, wait_until_relayed};

const HOUR: Duration = Duration::from_secs(3600);
const CHARGE: Task<Value> = Task::new("charge");

async fn enqueue(url: &str) {
    let (mut client, connection) = tokio_postgres::connect(url, tokio_postgres::NoTls).await.unwrap();
    tokio::spawn(connection);
    let tasks = Tasks::new("jobs");
    let at_once = tasks.enqueue_in(CHARGE.job(&json!({})), |sql, parameters| client.execute_raw(sql, parameters)).await;
    assert!(matches!(at_once, Err(TransactionError::Job(error)) if error.to_string().contains("not in a transaction")));
    for commits in [false, true] {
        let tx = client.transaction().await.unwrap();
        let enqueue = async |options| {
            let job = CHARGE.job_with(&json!({"note": "it's\0"}), &options);
            tasks.enqueue_in(job, |sql, parameters| tx.execute_raw(sql, parameters)).await
        };
        assert!(matches!(enqueue(JobOptions::new().key("\0")).await, Err(TransactionError::Job(_))));
        let kinds = [
            JobOptions::new().key("acme").header("region", "eu"),
            JobOptions::new().delay(HOUR),
            JobOptions::new().deliver_at(SystemTime::now() + HOUR),
        ];
        for options in kinds.clone() {
            enqueue(options).await.unwrap();
        }
        let jobs = kinds.map(|options| CHARGE.job_with(&json!({"note": "it's\0"}), &options));
        for (sql, parameters) in tasks.outbox_statements(jobs).unwrap() {
            tx.execute_raw(sql, parameters).await.unwrap();
        }
        if commits { tx.commit().await } else { tx.rollback().await }.unwrap();
    }
}

#[test]
fn only_committed_jobs_are_stored() {
    let server = database();
    tokio::runtime::Runtime::new().unwrap().block_on(enqueue(&server.url()));
    let count = |condition| server.sql(&format!("SELECT count(*) FROM hqueue_outbox.messages WHERE {condition}"));
    assert_eq!(count("key = 'acme' AND headers ->> 'region' = 'eu' AND deliver_at IS NULL"), "2");
    assert_eq!(count("key LIKE 'hq-any-%' AND deliver_at - now() BETWEEN '50 minutes' AND '61 minutes'"), "4");

    let broker = relay(&server);
    broker.run(&["create", "jobs", "--partitions", "1"]).text();
    wait_until_relayed(&server);
    assert_eq!(values(&broker, "jobs"), [r#"{"note":"it's\u0000"}"#; 2]);
}
