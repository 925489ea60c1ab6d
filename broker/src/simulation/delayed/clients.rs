//! An application that delays, replaces, cancels and declares puts through any broker.

use std::cell::RefCell;
use std::time::Duration;

use hqueue_protocol::client::ClientError;
use hqueue_protocol::generated::{TMessage, TNaming, TPublishRequest};
use hqueue_protocol::rpc::{self, Method};
use tokio::time::{Instant, sleep};

use super::record::{EVERY_MS, Record};
use crate::simulation::cluster::Cluster;
use crate::simulation::world::host::millis;

const CALL_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy)]
pub(super) struct Application<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) record: &'a RefCell<Record>,
}

impl Application<'_> {
    pub(super) async fn keep_declaring(self, key: u8, until: Instant) {
        while Instant::now() < until {
            self.declare(key).await;
            sleep(millis(0..3000)).await;
        }
    }

    pub(super) async fn declare(self, key: u8) {
        let key = format!("schedule-{key}");
        let naming = TNaming { name: Some("tick".to_owned()), every_ms: Some(EVERY_MS), ..TNaming::default() };
        let args = rpc::PublishNamedArgs { queue_name: "q".into(), request: request(&key, &key, None), naming };
        if let Ok(result) = self.call::<rpc::PublishNamed>(&args).await {
            self.record.borrow_mut().declared.entry(key).or_default().insert(result.deliver_at_ms.unwrap());
        }
    }

    /// Replaces, keeps and cancels the put of one name. A call that fails may take effect at any later time, so it ends that name.
    pub(super) async fn keep_changing(self, key: u8, until: Instant) {
        let key = format!("job-{key}");
        let mut generation = 0;
        let mut last: Option<String> = None;
        for number in (0..).take_while(|_| Instant::now() < until) {
            let name = format!("name-{generation}");
            let value = format!("{key} {number}");
            if self.change(&key, name, value, &mut last).await.is_err() {
                last.take().into_iter().for_each(|value| self.record.borrow_mut().expect(value, 0..=1));
                generation += 1;
            }
            sleep(millis(0..900)).await;
        }
    }

    /// `last` is the value of the name's last acknowledged put.
    async fn change(self, key: &str, name: String, value: String, last: &mut Option<String>) -> Result<(), ClientError> {
        if fastrand::u8(..5) == 0 {
            let args = rpc::CancelNamedArgs { queue_name: "q".into(), name, key: key.into() };
            if self.call::<rpc::CancelNamed>(&args).await? {
                self.record.borrow_mut().expect(last.take().expect("a put was cancelled twice"), 0..=0);
            }
            return Ok(());
        }
        self.record.borrow_mut().expect(value.clone(), 0..=1);
        let naming = TNaming { name: Some(name), keep_pending: Some(fastrand::u8(..4) == 0), ..TNaming::default() };
        let request = request(key, &value, Some(fastrand::i64(1..1500)));
        let result = self.call::<rpc::PublishNamed>(&rpc::PublishNamedArgs { queue_name: "q".into(), request, naming }).await?;
        let mut record = self.record.borrow_mut();
        if result.duplicate == Some(true) {
            record.expect(value, 0..=0);
            return Ok(());
        }
        record.expect(value.clone(), 1..=1);
        let earlier = last.replace(value);
        if result.replaced == Some(true) {
            record.expect(earlier.expect("a put was replaced twice"), 0..=0);
        }
        Ok(())
    }

    pub(super) async fn keep_delaying(self, until: Instant) {
        for number in (0..).take_while(|_| Instant::now() < until) {
            let value = format!("plain {number}");
            let request = request(&value, &value, Some(fastrand::i64(1..5000)));
            let result = self.call::<rpc::Publish>(&rpc::PublishArgs { queue_name: "q".into(), request }).await;
            self.record.borrow_mut().expect(value, usize::from(result.is_ok())..=1);
            sleep(millis(0..600)).await;
        }
    }

    async fn call<M: Method>(self, args: &M::Args) -> Result<M::Success, ClientError> {
        self.cluster.client().with_call_timeout(CALL_TIMEOUT).call::<M>(args).await
    }
}

fn request(key: &str, value: &str, delay_ms: Option<i64>) -> TPublishRequest {
    let messages = vec![TMessage::new(None, None, b"t".to_vec(), Vec::from(value), None)];
    TPublishRequest::new(messages, None, Vec::from(key), None, None, delay_ms, None, None, None, None, None)
}
