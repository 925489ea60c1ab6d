//! The `owner:` methods: this broker's part of a command that another broker is running.

use std::future::ready;
use std::sync::Arc;

use hqueue_protocol::rpc;
use hqueue_protocol::server::{Call, Reply, ReplyFuture};

use super::{codec, is};
use crate::api::{Api, RequestContext};
use crate::cluster::Greet;
use crate::peer::job_calls;
use crate::peer::{JsonArgs, JsonCall, calls};

/// The caller is known to be a broker.
pub(super) fn dispatch(api: Arc<Api>, context: RequestContext, method: &[u8], call: &Call) -> ReplyFuture {
    macro_rules! handle {
        ($($name:ty => $service:ident.$handler:ident,)*) => { $(
            if is::<$name>(method) {
                let handler = move |args| async move { api.$service().$handler(context, args).await };
                return codec::handle::<$name, _>(call, handler);
            }
        )* };
    }
    macro_rules! answer {
        ($($question:ty => $service:ident.$handler:ident,)*) => { $(
            if is::<JsonCall<$question>>(method) {
                let handler = move |JsonArgs(question)| async move {
                    JsonCall::<$question>::encode(&api.$service().$handler(context, question).await?)
                };
                return codec::handle::<JsonCall<$question>, _>(call, handler);
            }
        )* };
    }
    if is::<Greet>(method) {
        return codec::handle::<Greet, _>(call, move |_| ready(api.greeter().greet(context)));
    }
    if is::<calls::SearchMessages>(method) {
        let handler = move |JsonArgs(args)| async move { api.browser().search_local(context, args).await };
        return codec::handle::<calls::SearchMessages, _>(call, handler);
    }
    if is::<calls::VisitName>(method) {
        let handler = move |JsonArgs(visit)| async move { api.named_puts().visit(context, visit).await };
        return codec::handle::<calls::VisitName, _>(call, handler);
    }
    answer! {
        calls::AwaitMessages => poller.await_local,
        calls::BorrowTokens => subscriptions.lend_tokens,
        calls::CancelOwnedPuts => delayed_jobs.cancel_local,
        job_calls::ChangeLetters => messages.change_letters,
        job_calls::ChangeOwnedJob => job_changes.change_local,
        calls::CommandJobs => selected_jobs.command_local,
        calls::CountWaits => resumes.count_waits,
        job_calls::FindCandidates => job_list.find_local,
        job_calls::FindDelayedJobs => jobs.find_delayed_local,
        calls::FindFormerLetters => messages.find_former_letters,
        calls::FindPassed => registrations.find_passed,
        calls::ForgetWaiting => leftovers.forget_local,
        calls::InterruptOwnedKey => selected_jobs.interrupt_key_local,
        calls::Narrowing => registrations.count_skipped,
        calls::ReadAttempts => attempts.list_local,
        calls::ReadDelayed => delayed.read,
        calls::ReadEvidence => subscriptions.evidence_local,
        calls::ReadHistory => figures.history_local,
        calls::ReadJobs => jobs.list_local,
        calls::ReadLag => figures.lag_local,
        calls::ReadNextSequences => delayed_jobs.next_sequences_local,
        calls::ReadOutlines => status.outlines_local,
        calls::ReadSighting => censuses.sighting_local,
        calls::ReadTaskHistory => figures.task_history_local,
        calls::ReadTrends => status.trends_local,
        calls::ReadUsage => figures.usage_local,
        calls::RemoveAccepted => messages.remove_accepted,
        calls::ResumeOwnedKey => selected_jobs.resume_key_local,
        calls::SeekPart => seeks.seek_part,
        calls::SkipOwnedKey => selected_jobs.skip_key_local,
    }
    handle! {
        calls::FindLeftover => leftovers.find_local,
        calls::ForwardedRenew => registrations.renew_local,
        calls::ForwardedUnsubscribe => registrations.unsubscribe_local,
        calls::OfferAttempts => messages.offer_retries,
        calls::Overview => status.overview_local,
        calls::PartialStatus => status.partial_local,
        calls::SearchDelayed => delayed_jobs.search_local,
        rpc::EnableQueue => queues.enable_local,
        rpc::DisableQueue => queues.disable_local,
        rpc::TruncateQueue => queues.truncate_local,
        rpc::AlterQueue => alter.alter_local,
        rpc::AddSubscriber => positions.initialize_local,
        rpc::PreviewSeek => seeks.preview_seek_local,
        rpc::DeleteSubscriber => subscriptions.delete_local,
        rpc::ResumeSubscriber => resumes.resume_local,
        rpc::UpdateSubscriber => subscriptions.update_local,
        rpc::QueueStatus => status.queue_local,
        rpc::SubscriberStatus => status.subscriber_local,
        rpc::ClusterStatus => status.cluster_local,
        rpc::AddDeadLetter => messages.add_dead_letter,
        rpc::AddDeadLetters => messages.add_dead_letters,
        rpc::FindDeadLetters => messages.find_dead_letters,
        rpc::OfferLetters => messages.offer_letters,
    }
    Box::pin(ready(Reply::UnknownMethod))
}
