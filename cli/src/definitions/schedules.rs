//! Reads all schedules of a queue from the broker.

use std::collections::BTreeMap;

use futures_util::stream::{self, StreamExt, TryStreamExt};
use hqueue::{Admin, Error};
use hqueue_json::definition::{ScheduleName, Settings, is_schedule, schedule_settings};
use hqueue_protocol::generated::TDelayedPut;
use hqueue_protocol::rpc::{FindNamed, FindNamedArgs, ListSchedules, ListSchedulesArgs};

use crate::connection::Connection;
use crate::failure::Failure;

const PAGE: u16 = 2000;
/// A broker runs one connection's calls in order, and each may wait for a release. The others are opened only for more schedules than this.
const CONNECTIONS: usize = 16;
/// Enough to hide the round trips to a distant broker.
const PIPELINED_READS: usize = 128;
/// Larger schedules are read one at a time, to spare the broker's memory.
const SMALL_BYTES: i64 = 64 << 10;

/// Returns the schedules by name.
pub(crate) async fn list_schedules(admin: &Admin, queue: &str) -> Result<BTreeMap<ScheduleName, TDelayedPut>, Error> {
    let mut args = ListSchedulesArgs { queue_name: queue.into(), after_handle: String::new(), limit: PAGE.into() };
    let mut all = BTreeMap::new();
    loop {
        let page = admin.call::<ListSchedules>(&args).await?;
        let next = page.get(usize::from(PAGE) - 1).and_then(|last| last.handle.clone());
        // A schedule that comes due meanwhile is listed twice.
        all.extend(page.into_iter().map(|put| (ScheduleName::of(&put), put)));
        let Some(next) = next else { return Ok(all) };
        args.after_handle = next;
    }
}

/// Lists the schedules before it reads any, because a slow listing would never catch up with those that keep moving to its end.
pub(crate) async fn read_schedules(connection: &Connection, admin: &Admin, queue: &str) -> Result<Vec<Settings>, Failure> {
    let listed = list_schedules(admin, queue).await?;
    let mut admins = vec![admin.clone()];
    while admins.len() < CONNECTIONS && listed.len() > CONNECTIONS {
        admins.push(connection.make().await?.admin());
    }
    let read = |(put, spare): (TDelayedPut, &Admin)| {
        let admin = if put.bytes > Some(SMALL_BYTES) { admin } else { spare }.clone();
        let name = put.name.unwrap_or_default();
        let args = FindNamedArgs { queue_name: queue.into(), name, key: put.key.unwrap_or_default(), with_message: true };
        async move {
            let found = admin.call::<FindNamed>(&args).await?;
            Ok(found.iter().find(|put| is_schedule(put)).and_then(schedule_settings))
        }
    };
    let reads = stream::iter(listed.into_values().zip(admins.iter().cycle())).map(read).buffered(PIPELINED_READS);
    reads.try_filter_map(|settings| std::future::ready(Ok(settings))).try_collect().await
}
