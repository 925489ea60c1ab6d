//! What the attachments of one worker share. It has a main one, and another for each task with slots of its own.

use std::sync::Arc;

use hqueue_protocol::generated::{TDeclaredSchedule, TRegistration};

use super::sequencer::Sequencer;

/// The slots that an attachment offers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Slots {
    Main,
    OfTask,
}

#[derive(Debug)]
pub(crate) struct Process {
    main_worker_id: String,
    /// The schedules in the code, if the worker runs tasks.
    schedules: Option<Vec<TDeclaredSchedule>>,
    /// A job that was given up holds its key against the jobs of all tasks.
    pub(super) sequencer: Arc<Sequencer>,
}

impl Process {
    pub(crate) fn new(schedules: Option<Vec<TDeclaredSchedule>>) -> Arc<Self> {
        Arc::new(Self { main_worker_id: worker_id(), schedules, sequencer: Arc::default() })
    }

    /// Adds the worker ids and the schedules to an attachment's registration.
    pub(super) fn identify(&self, slots: Slots, registration: TRegistration) -> TRegistration {
        let main_id = Some(self.main_worker_id.clone());
        let registration = TRegistration { schedules: self.schedules.clone(), ..registration };
        match slots {
            Slots::Main => TRegistration { worker_i_d: main_id, ..registration },
            Slots::OfTask => TRegistration { worker_i_d: Some(worker_id()), main_worker_i_d: main_id, ..registration },
        }
    }
}

fn worker_id() -> String {
    format!("{:032x}", fastrand::u128(..))
}
