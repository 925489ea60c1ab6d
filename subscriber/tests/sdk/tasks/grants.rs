//! Tasks on a secured broker, with the least grants.

use std::future::pending;
use std::process::Command;

use hqueue::tasks::{JobOptions, Tasks};
use hqueue::{ConnectOptions, Credentials, ErrorCode, HQueue};
use hqueue_tests::security::Security;
use tokio::runtime::Runtime;

use super::{HOUR, REPORT, stored};
use crate::support::consumed;
use crate::support::log::Warnings;

const QUEUE: &str = "tasks-grants";
/// Set in the child process, which is the only way to give a test an environment of its own.
const IS_PRODUCER: &str = "TASKS_TEST_PRODUCER";

async fn produce() {
    let tasks = Tasks::new(QUEUE);
    tasks.enqueue(&REPORT, &()).await.unwrap();
    tasks.enqueue_with(&REPORT, &(), &JobOptions::new().name("trial").delay(HOUR)).await.unwrap();
    assert_eq!(tasks.cancel("trial", None).await, Ok(true));
    assert_eq!(tasks.worker().run(pending::<()>()).await.unwrap_err().code(), Some(ErrorCode::Forbidden));
}

async fn consume(url: &str, credentials: Credentials) {
    let warnings = Warnings::of_queue(QUEUE);
    let client = HQueue::connect_secured(url, ConnectOptions::default(), credentials).await.unwrap();
    let tasks = Tasks::with_client(QUEUE, &client);
    assert_eq!(stored(&tasks).await.len(), 1);
    let worker = || tasks.worker().handle(&REPORT, |()| async { Ok(()) }).unwrap();
    worker().run(consumed(&client, QUEUE, "tasks")).await.unwrap();
    assert_eq!(warnings.containing("hqueue::tasks"), [""; 0]);

    let scheduled = worker().schedule(&REPORT, &(), &JobOptions::new().every(HOUR)).unwrap();
    let error = scheduled.run(pending::<()>()).await.unwrap_err();
    assert!(error.code() == Some(ErrorCode::Forbidden) && error.to_string().contains("produce"), "{error}");
}

#[test]
fn a_producer_from_the_environment_and_a_worker_need_one_grant_each() {
    let runtime = Runtime::new().unwrap();
    if std::env::var_os(IS_PRODUCER).is_some() {
        return runtime.block_on(produce());
    }
    let security = Security::init();
    security.add("web", &[&format!("produce:{QUEUE}")]);
    let token = security.add("worker", &[&format!("consume:{QUEUE}")]);
    let broker = security.broker(&[]);
    security.client(&broker, "admin").create(QUEUE, 1);

    let mut producer = Command::new(std::env::current_exe().unwrap());
    producer.args(["--exact", std::thread::current().name().unwrap()]).env_clear().env(IS_PRODUCER, "1");
    producer.env("HQUEUE_CONNECT", broker.url());
    producer.env("HQUEUE_TLS_CA", security.path("ca.pem")).env("HQUEUE_TOKEN_FILE", security.path("web.token"));
    let output = producer.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
    runtime.block_on(consume(&broker.url(), Credentials::tls(security.connector(None)).with_token(token)));
}
