//! `awaitJob`: a long poll for the end of one job.
//!
//! The owner of the job's partition looks up its state whenever delivery notes something about it. Some changes leave no such note, such as
//! a letter that another broker removes. So the state is also looked up now and then.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use hqueue_protocol::generated::TJobStatus;
use hqueue_protocol::server::Hurry;
use hqueue_protocol::{JobId, rpc};
use tokio::sync::watch::Receiver;
use tokio::time::{Instant, sleep, sleep_until};

use super::subscriber_name;
use crate::api::RequestContext;
use crate::api::admin::job_status::JobStatuses;
use crate::api::context::Context;
use crate::explain::JobState;
use crate::memory::{ReplyBudget, Tenant};
use crate::peer::{Access, Peer};
use crate::refusal::Refusal;
use crate::subscription::JobWatch;
use crate::time::Moment;
use crate::wire::to_i32;

/// A client waits 30 s for a reply.
const MAX_WAIT: Duration = Duration::from_secs(20);
/// Added to the wait of a forwarded call to get its timeout.
const FORWARD_MARGIN: Duration = Duration::from_secs(5);
/// The first pause after a note or a due time, whose effect may take a sync. The pauses then double.
const SHORTEST_PAUSE: Duration = Duration::from_millis(2);
/// A lookup can take a few queries, and thousands of callers may be waiting.
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub struct JobWaits {
    broker: Arc<Context>,
    statuses: Arc<JobStatuses>,
    budget: Arc<ReplyBudget>,
}

impl JobWaits {
    pub const fn new(broker: Arc<Context>, statuses: Arc<JobStatuses>, budget: Arc<ReplyBudget>) -> Self {
        Self { broker, statuses, budget }
    }

    pub async fn wait(&self, context: RequestContext, args: rpc::AwaitJobArgs, hurry: &Hurry) -> Result<TJobStatus, Refusal> {
        let job: JobId = args.job_id.parse().map_err(Refusal::invalid)?;
        let wait = u64::try_from(args.wait_ms).map_err(|_| Refusal::invalid("the time to wait must not be negative"))?;
        let deadline = Instant::now() + Duration::from_millis(wait).min(MAX_WAIT);
        let subscriber = subscriber_name(&args.subscriber);
        let tenant = context.tenant(&args.queue_name);
        let _slot = self.budget.poll(tenant)?;
        let mut stored_id = if let JobId::Stored { id, .. } = job { Some(id) } else { None };
        let mut pause = LONGEST_PAUSE;
        loop {
            let queue = self.broker.registry.find(&args.queue_name).await?;
            let owner = self.broker.router.owner(context.origin, &queue, job.partition(), Access::Write).await?;
            let mut watch = None;
            let commands = stored_id.is_none().then(|| queue.delayed.watch_commands());
            let status = if let Some(owner) = &owner {
                let rpc::AwaitJobArgs { queue_name, job_id, .. } = args.clone();
                owner
                    .call::<rpc::GetJobStatus>(&rpc::GetJobStatusArgs {
                        queue_name,
                        job_id,
                        subscriber: subscriber.clone().into(),
                    })
                    .await?
            } else {
                let watched = queue.subscription(&subscriber).ok().zip(stored_id);
                watch = watched.map(|(subscription, id)| subscription.reporter().calls.watch(job.partition(), id));
                let (outcome, id) = self.statuses.look_up(&queue, &job, Some(&subscriber)).await?;
                if stored_id.is_none() && id.is_some() {
                    // The job has been released, and can be watched from now on.
                    stored_id = id;
                    continue;
                }
                outcome.into_wire(job.to_string())
            };
            if has_ended(&status) || Instant::now() >= deadline || hurry.is_told() {
                return Ok(status);
            }
            // A waiting call must not keep a dropped queue alive.
            drop(queue);
            if is_state(&status, JobState::Scheduled) {
                pause = until_release(&status);
            }
            let change = async {
                match &owner {
                    Some(owner) => self.wait_at(owner, tenant, &args, deadline).await,
                    None => {
                        pause = next_change(watch, commands, pause).await;
                        None
                    }
                }
            };
            tokio::select! {
                answer = change => if let Some(status) = answer { return Ok(status) },
                () = sleep_until(deadline) => {}
                () = hurry.told() => return Ok(status),
            }
        }
    }

    /// Forwards the wait on a connection of its own. If there is none to spare, or the call fails, this only pauses.
    async fn wait_at(&self, owner: &Peer, tenant: Tenant, args: &rpc::AwaitJobArgs, deadline: Instant) -> Option<TJobStatus> {
        let wait = deadline.saturating_duration_since(Instant::now());
        let args = rpc::AwaitJobArgs { wait_ms: to_i32(wait.as_millis()), ..args.clone() };
        if let Some(_connection) = self.budget.try_poll_connection(tenant)
            && let Ok(status) = owner.dedicated(wait + FORWARD_MARGIN).call::<rpc::AwaitJob>(&args).await
        {
            return Some(status);
        }
        sleep(LONGEST_PAUSE).await;
        None
    }
}

/// Waits for a note, for a command on delayed jobs or for the end of this pause, and returns the next pause.
async fn next_change(mut watch: Option<JobWatch>, mut commands: Option<Receiver<()>>, pause: Duration) -> Duration {
    tokio::select! {
        Some(()) = OptionFuture::from(watch.as_mut().map(JobWatch::changed)) => SHORTEST_PAUSE,
        Some(_) = OptionFuture::from(commands.as_mut().map(Receiver::changed)) => SHORTEST_PAUSE,
        () = sleep(pause) => LONGEST_PAUSE.min(2 * pause),
    }
}

/// The pause until a scheduled job is due. Once it is overdue, the pauses double.
fn until_release(status: &TJobStatus) -> Duration {
    let distance_ms = status.due_at_ms.unwrap_or_default().abs_diff(Moment::now().0);
    Duration::from_millis(distance_ms).clamp(SHORTEST_PAUSE, LONGEST_PAUSE)
}

fn has_ended(status: &TJobStatus) -> bool {
    ![JobState::Scheduled, JobState::Queued, JobState::Running, JobState::Retrying]
        .into_iter()
        .any(|state| is_state(status, state))
}

fn is_state(status: &TJobStatus, state: JobState) -> bool {
    status.state.as_deref() == Some(state.name())
}
