//! A job gets the argument that was enqueued, or fails.

use std::collections::HashMap;
use std::fmt::Debug;

use hqueue::tasks::{JobOptions, Task, TaskResult, Tasks};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::support::Broker;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Field<T> {
    value: T,
}

async fn pass<T: Debug + PartialEq + Serialize + DeserializeOwned>(value: T) -> TaskResult {
    let sent = &Field { value };
    let compare = |received| async move {
        assert_eq!(*sent, received);
        Ok(())
    };
    Task::new("t").call(sent, compare).await
}

#[tokio::test]
async fn numbers_arrive_exactly() {
    pass((u128::MAX, i128::MIN, 0.1_f32, None::<f64>)).await.unwrap();
    pass(json!([u64::MAX, i64::MIN, 1e300, "\"1180591620717411303425"])).await.unwrap();
    let mut random = fastrand::Rng::with_seed(1);
    pass((0..1000).map(|_| random.f64()).collect::<Vec<_>>()).await.unwrap();
}

#[tokio::test]
async fn a_number_that_is_not_finite_is_refused() {
    for result in [pass(Some(f64::NAN)).await, pass(vec![Field { value: f32::INFINITY }]).await] {
        assert!(result.unwrap_err().to_string().contains("JSON cannot represent"));
    }
}

#[tokio::test]
async fn an_untyped_field_does_not_round_an_integer() {
    /// Writes `value` as an integer, and reads it as `T`.
    #[derive(Serialize, Deserialize)]
    struct Retyped<T> {
        #[serde(rename(serialize = "value"), skip_deserializing)]
        sent: u128,
        #[serde(rename = "value", skip_serializing)]
        _received: T,
    }
    async fn read_as<T: Default + DeserializeOwned>(sent: u128) -> TaskResult {
        Task::new("t").call(&Retyped { sent, _received: T::default() }, |_| async { Ok(()) }).await
    }
    assert!(read_as::<Value>(u128::MAX).await.unwrap_err().to_string().contains("would be rounded"));
    read_as::<serde::de::IgnoredAny>(u128::MAX).await.unwrap();
    read_as::<f64>(10_u128.pow(20)).await.unwrap();
    read_as::<f64>(1 << 70).await.unwrap();
    let rounded = Retyped { sent: u128::MAX, _received: Value::Null };
    Task::new("t").lossy_arguments().call(&rounded, |_| async { Ok(()) }).await.unwrap();
}

#[test]
fn a_lossy_task_writes_nan_as_null() {
    let job = Task::new("t").lossy_arguments().job(&Field { value: Some(f64::NAN) });
    assert_eq!(job.argument(), Some(r#"{"value":null}"#));
}

#[tokio::test]
async fn the_order_of_a_hash_map_does_not_matter_to_an_idempotency_key() {
    let mut broker = Broker::start().await;
    let tasks = Tasks::with_client("jobs", &broker.connect().await);
    let enqueue = async || {
        let value = [(0..20).map(|key| (key, u128::MAX)).collect::<HashMap<_, _>>()];
        tasks.enqueue_with(&Task::new("t"), &Field { value }, &JobOptions::new().idempotency_key("once")).await.unwrap()
    };
    enqueue().await;
    assert!(enqueue().await.duplicate);
    broker.stop().await;
}
