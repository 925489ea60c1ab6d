//! Delayed puts through the stock Thrift client.

use std::time::{SystemTime, UNIX_EPOCH};

use hqueue_protocol::generated::{THQueueServiceSyncClient, TPublishRequest};

use crate::message::to_put;
use crate::{Broker, Gateway, PATIENCE, wait};

pub const HOUR_MS: i64 = 3_600_000;

#[must_use]
pub fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis().try_into().unwrap()
}

/// Puts a message to queue `q` and returns its handle.
pub fn put_at(gateway: &mut Gateway, partition: i16, due_ms: i64, value: &str) -> thrift::Result<String> {
    let request = TPublishRequest {
        messages: Some(vec![to_put("t", value)]),
        partition_i_d: Some(partition),
        deliver_at_ms: Some(due_ms),
        ..TPublishRequest::default()
    };
    Ok(gateway.publish("q".into(), request)?.handle.unwrap())
}

/// The pending handles of queue `q`, read in small pages.
pub fn handles(broker: &Broker) -> thrift::Result<Vec<String>> {
    let (mut gateway, mut handles) = (broker.gateway(), Vec::<String>::new());
    loop {
        let page = gateway.list_delayed("q".into(), handles.last().cloned().unwrap_or_default(), 3)?;
        if page.is_empty() {
            return Ok(handles);
        }
        handles.extend(page.into_iter().map(|put| put.handle.unwrap()));
    }
}

/// Waits until queue `q` has exactly `count` pending puts.
pub fn wait_for_pending(broker: &Broker, count: usize) {
    let first_page = || broker.gateway().list_delayed("q".into(), String::new(), i32::try_from(count).unwrap() + 1);
    wait("the due puts are released", PATIENCE, || first_page().is_ok_and(|page| page.len() == count));
}

/// The values in a partition of queue `q`.
#[must_use]
pub fn texts(broker: &Broker, partition: i16) -> Vec<String> {
    broker.scan("q", partition).iter().map(|message| message.text().to_owned()).collect()
}
