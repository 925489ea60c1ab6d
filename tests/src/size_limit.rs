//! Checks of `--max-bytes` that hold for every store that supports it.

use hqueue_protocol::generated::{TErrorCode, THQueueServiceSyncClient, TPublishRequest};

use crate::message::to_put;
use crate::{Broker, PATIENCE, wait};

/// Sends each partition of a new queue more than the size limit in one call. Each partition must get a broker of its own.
pub fn check_publish_many(broker: &Broker, policy: &str, partitions: i16) {
    let queue = policy;
    broker.run(&["create", queue, "--partitions", &partitions.to_string(), "--max-bytes", "500KB", "--when-full", policy]).text();
    wait("the partitions are online", PATIENCE, || {
        broker.status(queue).partitions.iter().flatten().all(|partition| partition.state.as_deref() == Some("online"))
    });
    let values: Vec<_> = (0..900).map(|n| format!("{n:01000}")).collect();
    for partition in 0..partitions {
        let request = |value: &String| TPublishRequest {
            messages: Some(vec![to_put("t", value.as_str())]),
            partition_i_d: Some(partition),
            ..Default::default()
        };
        let outcomes =
            broker.gateway().publish_many(queue.into(), values.iter().map(request).collect()).expect("the call succeeds");
        let accepted = outcomes.iter().take_while(|outcome| outcome.error.is_none()).count();
        let stored: Vec<_> = broker.scan(queue, partition).iter().map(|message| message.text().to_owned()).collect();
        if policy == "reject" {
            assert!(stored == values[..accepted], "{accepted} were accepted and {} stored", stored.len());
            assert_eq!(outcomes[accepted].error.as_ref().and_then(|error| error.code), Some(TErrorCode::NO_SPACE.0));
            assert!(broker.gateway().publish(queue.into(), request(&values[accepted])).is_err(), "one more would have fitted");
        } else {
            assert_eq!(accepted, values.len());
            assert!(stored.len() > 100 && values.ends_with(&stored), "{} are left", stored.len());
        }
    }
}
