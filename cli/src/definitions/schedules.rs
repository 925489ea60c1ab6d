//! Reads all schedules of a queue from the broker.

use std::collections::BTreeMap;

use futures_util::stream::{self, StreamExt, TryStreamExt};
use hqueue::{Admin, Error, ErrorCode};
use hqueue_json::definition::{ScheduleName, Settings, is_schedule, schedule_settings};
use hqueue_protocol::rpc::{FindNamed, FindNamedArgs, ListSchedules, ListSchedulesArgs};

const PAGE: u16 = 10_000;
/// Enough to hide the round trips to a distant broker.
const PIPELINED_READS: usize = 64;

/// Returns each schedule with its exact key. A cluster that does not support schedules has none.
pub(crate) async fn list_schedules(admin: &Admin, queue: &str) -> Result<BTreeMap<ScheduleName, Vec<u8>>, Error> {
    let mut args = ListSchedulesArgs { queue_name: queue.into(), after_handle: String::new(), limit: PAGE.into() };
    let mut all = BTreeMap::new();
    loop {
        let page = match admin.call_named::<ListSchedules>(&args).await {
            Err(error) if all.is_empty() && error.code() == Some(ErrorCode::WrongState) => return Ok(all),
            page => page?,
        };
        let next = page.get(usize::from(PAGE) - 1).and_then(|last| last.handle.clone());
        // A schedule that comes due meanwhile is listed twice.
        all.extend(page.into_iter().map(|put| (ScheduleName::of(&put), put.key.unwrap_or_default())));
        let Some(next) = next else { return Ok(all) };
        args.after_handle = next;
    }
}

/// Lists the schedules before it reads any, because a slow listing would never catch up with those that keep moving to its end.
pub(crate) async fn read_schedules(admin: &Admin, queue: &str) -> Result<Vec<Settings>, Error> {
    let read = |(schedule, key): (ScheduleName, Vec<u8>)| async move {
        let args = FindNamedArgs { queue_name: queue.into(), name: schedule.name, key, with_message: true };
        let found = admin.call_named::<FindNamed>(&args).await?;
        Ok(found.iter().find(|put| is_schedule(put)).and_then(schedule_settings))
    };
    let reads = stream::iter(list_schedules(admin, queue).await?).map(read).buffered(PIPELINED_READS);
    reads.try_filter_map(|settings| std::future::ready(Ok(settings))).try_collect().await
}
