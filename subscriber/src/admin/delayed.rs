//! Delayed puts that have not entered their partitions yet.

use std::time::Duration;

use bytes::Bytes;
use hqueue_protocol::generated::TDelayedPut;
use hqueue_protocol::rpc;

use super::{Admin, DelayedExplanation};
use crate::error::Error;

/// A pending delayed put, from [`Admin::list_delayed`](crate::Admin::list_delayed).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DelayedPut {
    pub handle: String,
    pub partition: i16,
    /// Milliseconds since 1970 UTC.
    pub deliver_at_ms: i64,
    pub messages: i32,
    pub bytes: i64,
    /// The topic of the first message.
    pub topic: Bytes,
    /// The name and the key of a named put. They are `None` for a caller that may neither produce nor consume.
    pub name: Option<String>,
    pub key: Option<Bytes>,
    /// A schedule has `cron` and `time_zone`, or `every`. Its `deliver_at_ms` is the next occurrence.
    pub cron: Option<String>,
    pub time_zone: Option<String>,
    pub every: Option<Duration>,
}

impl From<TDelayedPut> for DelayedPut {
    fn from(put: TDelayedPut) -> Self {
        Self {
            handle: put.handle.unwrap_or_default(),
            partition: put.partition_i_d.unwrap_or_default(),
            deliver_at_ms: put.deliver_at_ms.unwrap_or_default(),
            messages: put.messages.unwrap_or_default(),
            bytes: put.bytes.unwrap_or_default(),
            topic: put.topic.unwrap_or_default().into(),
            name: put.name,
            key: put.key.map(Bytes::from),
            cron: put.cron,
            time_zone: put.time_zone,
            every: put.every_ms.map(|ms| Duration::from_millis(ms.unsigned_abs())),
        }
    }
}

impl Admin {
    /// Like [`list_delayed`](Self::list_delayed), for schedules only.
    pub async fn list_schedules(&self, queue: &str, after: Option<&str>, limit: u16) -> Result<Vec<DelayedPut>, Error> {
        let after_handle = after.unwrap_or_default().to_owned();
        let args = rpc::ListSchedulesArgs { queue_name: queue.into(), after_handle, limit: limit.into() };
        Ok(self.call::<rpc::ListSchedules>(&args).await?.into_iter().map(DelayedPut::from).collect())
    }

    /// Like [`explain_message`](Self::explain_message), for the [handle](crate::Published::handle) of a delayed put. Once the put is
    /// released, this explains its first message, or message N with `HANDLE.N`.
    pub async fn explain_delayed(
        &self,
        queue: &str,
        handle: &str,
        subscriber: Option<&str>,
    ) -> Result<DelayedExplanation, Error> {
        let subscriber = subscriber.unwrap_or_default().into();
        let args = rpc::ExplainDelayedArgs { queue_name: queue.into(), handle: handle.to_owned(), subscriber };
        DelayedExplanation::read(self.call::<rpc::ExplainDelayed>(&args).await?)
    }

    pub(crate) async fn find_named(&self, queue: &str, name: &str, key: Option<&[u8]>) -> Result<Option<DelayedPut>, Error> {
        let args = rpc::FindNamedArgs {
            queue_name: queue.into(),
            name: name.to_owned(),
            key: key.unwrap_or_default().into(),
            with_message: false,
        };
        Ok(self.call::<rpc::FindNamed>(&args).await?.pop().map(DelayedPut::from))
    }

    pub(crate) async fn cancel_named(&self, queue: &str, name: &str, key: Option<&[u8]>) -> Result<bool, Error> {
        let args = rpc::CancelNamedArgs { queue_name: queue.into(), name: name.to_owned(), key: key.unwrap_or_default().into() };
        self.client.call_with_refusal::<rpc::CancelNamed>(&args).await?.map_err(Error::refused)
    }
}
