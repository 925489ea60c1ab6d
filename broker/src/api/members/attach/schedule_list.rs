//! The schedules that a worker names, which count for as long as its stream lasts.

use hqueue_protocol::generated::TDeclaredSchedule;
use hqueue_protocol::limits::MAX_TOPIC_BYTES;
use hqueue_storage::delayed::{DeclaredSchedule, PutName, WorkerCode};

use super::task_list::MAX_TASKS;
use crate::delayed::Scheduler;
use crate::placement::Placement;
use crate::refusal::Refusal;
use crate::subscription::Link;

#[derive(Debug)]
pub(super) struct ScheduleList {
    /// `None` if the worker does not say.
    schedules: Option<Vec<DeclaredSchedule>>,
    may_mark: bool,
    pub(super) count: usize,
    pub(super) name_bytes: usize,
}

impl ScheduleList {
    /// The list of a consumer without tasks is ignored. `may_put` is asked only if the worker declares a schedule.
    pub(super) fn parse(
        listed: Option<Vec<TDeclaredSchedule>>,
        link: &Link,
        may_put: impl FnOnce() -> bool,
    ) -> Result<Self, Refusal> {
        let listed = listed.filter(|_| link.tasks().is_some());
        let count = listed.as_ref().map_or(0, Vec::len);
        if count > MAX_TASKS {
            return Err(Refusal::invalid(format!("the worker has {count} schedules; the limit is {MAX_TASKS}")));
        }
        let name_bytes = listed.iter().flatten().flat_map(|schedule| &schedule.topic).map(Vec::len).sum();
        let schedules = listed.map(|listed| listed.into_iter().map(parse_schedule).collect()).transpose()?;
        Ok(Self { schedules, may_mark: count > 0 && may_put(), count, name_bytes })
    }

    /// Tells the queue's scheduler about the worker, until the result is dropped. Returns `None` for a consumer without tasks.
    pub(super) fn announce<'a>(
        &'a self,
        link: &'a Link,
        scheduler: &'a Scheduler,
        placement: &'a Placement,
    ) -> Option<Announcement<'a>> {
        link.tasks()?;
        let announcement = Announcement { list: self, link, scheduler, placement };
        announcement.follow_upgrade();
        scheduler.update_declarations(|declarations| declarations.add(&announcement.code()));
        Some(announcement)
    }
}

fn parse_schedule(schedule: TDeclaredSchedule) -> Result<DeclaredSchedule, Refusal> {
    let task = schedule.topic.unwrap_or_default();
    if !(1..=MAX_TOPIC_BYTES).contains(&task.len()) {
        return Err(Refusal::invalid(format!("a schedule's task has {} bytes; expected 1 to {MAX_TOPIC_BYTES}", task.len())));
    }
    let name = PutName::new(schedule.name.unwrap_or_default(), schedule.key.unwrap_or_default());
    Ok(DeclaredSchedule::new(&name.map_err(|problem| Refusal::invalid(format!("invalid schedule: {problem}")))?, task))
}

pub(super) struct Announcement<'a> {
    list: &'a ScheduleList,
    link: &'a Link,
    scheduler: &'a Scheduler,
    placement: &'a Placement,
}

impl Announcement<'_> {
    /// An older broker could not read a suspended schedule, and would not remove a mark.
    pub(super) fn follow_upgrade(&self) {
        let is_upgraded = self.placement.require_upgraded("suspending a schedule").is_ok();
        self.scheduler.update_declarations(|declarations| declarations.allow_suspension(is_upgraded));
    }

    fn code(&self) -> WorkerCode<'_> {
        let tasks = self.link.task_names().iter().map(|task| &*task.name).collect();
        WorkerCode { tasks, schedules: self.list.schedules.as_deref(), may_mark: self.list.may_mark }
    }
}

impl Drop for Announcement<'_> {
    fn drop(&mut self) {
        self.scheduler.update_declarations(|declarations| declarations.remove(&self.code()));
    }
}
