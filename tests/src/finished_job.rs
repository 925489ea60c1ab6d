//! A webhook that has succeeded on its retry. After a restart, only the stored history knows that.

use hqueue_protocol::generated::{THQueueServiceSyncClient, TJobStatus};

use crate::webhook::{Receiver, status};
use crate::{Broker, PATIENCE, wait};

/// The job's status before its broker was stopped.
#[derive(Debug)]
pub struct FinishedJob(TJobStatus);

impl FinishedJob {
    /// Creates the queue `hooks` for it.
    #[must_use]
    pub fn run(broker: &Broker) -> Self {
        let receiver = Receiver::start(|number, _| status(if number == 0 { "500" } else { "200" }));
        broker.create("hooks", 2);
        broker.subscribe("hooks", "s", &receiver.url(), &[("retry-min", "10ms")]);
        let id = broker.put("hooks", 1, &["job"])[0];
        broker.wait_for_no_lag("hooks", "s");
        let finished = ask(broker, &format!("1-{}-{}", id.timestamp, id.sequence));
        assert_eq!((finished.state.as_deref(), finished.attempts), (Some("succeeded"), Some(2)));
        Self(finished)
    }

    /// Whether this broker reports the same state, attempts, worker and times.
    #[must_use]
    pub fn is_known_to(&self, broker: &Broker) -> bool {
        ask(broker, self.0.job_i_d.as_deref().unwrap_or_default()) == self.0
    }
}

fn ask(broker: &Broker, job: &str) -> TJobStatus {
    let call = || broker.gateway().get_job_status("hooks".into(), job.to_owned(), "s".into());
    wait("the job's partition is online", PATIENCE, || call().is_ok());
    call().expect("the job's status")
}
