//! Ends waits early, in the ordinary lanes, the record and the redrives.

use super::Delivery;
use crate::fail;
use crate::lanes::Cause;
use crate::tasks::TopicId;

impl Delivery {
    pub(super) fn recover(&mut self, task: Option<TopicId>) {
        self.retry.outages_mut().end(task);
        self.wake(Cause::Recovery);
    }

    pub(super) fn wake(&mut self, cause: Cause) {
        if cause == Cause::Resume {
            self.floor.forget_attempts();
            self.hold.void();
        }
        fail::wake_all(&mut self.lanes, cause, &mut self.retry, self.poison);
        if let Some(record) = self.recorder.record_mut() {
            record.note(cause);
        }
        if let Some(redrives) = &mut self.redrives {
            redrives.wake(cause, &mut self.retry);
        }
    }
}
