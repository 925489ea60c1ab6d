//! The grant that each method needs, and what the audit log records about it. A method without a rule cannot be dispatched.

use std::fmt;

use hqueue_protocol::rpc::{self, Method};
use hqueue_security::Action::{self, Admin, Consume, Monitor, Produce};
use hqueue_security::Principal;

use self::Rule::{AnyGrant, Authenticated, Cluster, Queue, Subscriber};
use super::details::{self, hosts, shown};
use super::filter::Filter;

#[derive(Clone, Copy, Debug)]
pub enum Rule<'a> {
    Authenticated,
    AnyGrant(&'a [u8]),
    Queue(Action, &'a [u8]),
    /// The action on a queue, as one of its subscribers.
    Subscriber(Action, &'a [u8], &'a [u8]),
    /// The action on `*`.
    Cluster(Action),
    Broker,
}

impl Rule<'_> {
    pub(super) fn allows(self, principal: &Principal) -> bool {
        match self {
            Authenticated => true,
            AnyGrant(queue) => principal.has_grant_on(queue),
            Queue(action, queue) => principal.may(action, queue, None),
            Subscriber(action, queue, subscriber) => principal.may(action, queue, Some(subscriber)),
            Cluster(action) => principal.may_everywhere(action),
            Self::Broker => false,
        }
    }

    /// `QUEUE`, `QUEUE/SUBSCRIBER`, or `*` for the cluster.
    pub(super) fn resource(self) -> String {
        match self {
            AnyGrant(queue) | Queue(_, queue) => shown(queue),
            Subscriber(_, queue, subscriber) => format!("{}/{}", shown(queue), shown(subscriber)),
            Authenticated | Cluster(_) | Self::Broker => "*".to_owned(),
        }
    }

    pub(super) fn is_administered_by(self, principal: &Principal) -> bool {
        match self {
            AnyGrant(queue) | Queue(_, queue) | Subscriber(_, queue, _) => principal.may(Admin, queue, None),
            Authenticated | Cluster(_) | Self::Broker => principal.may_everywhere(Admin),
        }
    }
}

impl fmt::Display for Rule<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Authenticated => f.write_str("to authenticate"),
            AnyGrant(queue) => write!(f, "a grant on queue {}", shown(queue)),
            Subscriber(Consume, queue, name) => write!(f, "the grant consume:{}:{}", shown(queue), shown(name)),
            Queue(action, queue) | Subscriber(action, queue, _) => write!(f, "the grant {}:{}", action.name(), shown(queue)),
            Cluster(action) => write!(f, "the grant {}:*", action.name()),
            Self::Broker => f.write_str("a broker's certificate"),
        }
    }
}

/// The arguments of a method that clients can call.
pub trait Guarded {
    const METHOD: &'static str;

    fn rule(&self) -> Rule<'_>;

    /// Details for the audit log, if a permitted call is recorded. They never include secrets or messages.
    fn audit(&self) -> Option<String> {
        None
    }
}

macro_rules! rules {
    (@filter $ty:ident filtered) => {};
    (@filter $ty:ident) => { impl<T> Filter<T> for rpc::$ty {} };
    ($($method:ident($args:tt: $ty:ident) $($filtered:ident)? => $rule:expr $(, audit $details:expr)?;)*) => { $(
        rules!(@filter $ty $($filtered)?);

        impl Guarded for rpc::$ty {
            const METHOD: &'static str = rpc::$method::NAME;

            #[allow(unused_variables, reason = "a cluster-wide rule names its arguments only for the audit details")]
            fn rule(&self) -> Rule<'_> {
                let $args = self;
                $rule
            }

            $(#[allow(unused_variables, reason = "some methods are audited without details")]
            fn audit(&self) -> Option<String> {
                let $args = self;
                Some($details.to_owned())
            })?
        }
    )* };
}

// Puts and `publish` are not decoded into argument structs, and go through `Caller::authorize_put`.
rules! {
    Ping(_: PingArgs) => Authenticated;
    ReorderReplies(_: ReorderRepliesArgs) => Authenticated;
    OpenChannels(_: OpenChannelsArgs) => Authenticated;
    Identify(a: IdentifyArgs) => if a.queue_name.is_empty() { Authenticated } else { AnyGrant(&a.queue_name) };
    ListQueues(_: ListQueuesArgs) filtered => Authenticated;
    ClusterStatus(_: ClusterStatusArgs) filtered => Authenticated;
    // The id is checked against its `Holder`.
    MessageScannerGet(_: MessageScannerGetArgs) => Authenticated;
    MessageScannerGetList(_: MessageScannerGetListArgs) => Authenticated;
    MessageScannerReport(_: MessageScannerReportArgs) => Authenticated;
    MessageScannerClose(_: MessageScannerCloseArgs) => Authenticated;
    Renew(_: RenewArgs) => Authenticated;
    Unsubscribe(_: UnsubscribeArgs) => Authenticated;

    DescribeQueue(a: DescribeQueueArgs) => AnyGrant(&a.queue_name);
    GetQueueLocations(a: GetQueueLocationsArgs) => AnyGrant(&a.queue_name);
    GetDataLocations(a: GetDataLocationsArgs) => AnyGrant(&a.queue_name);
    ListDelayed(a: ListDelayedArgs) => AnyGrant(&a.queue_name);

    QueueStatus(a: QueueStatusArgs) filtered => Queue(Monitor, &a.queue_name);
    SubscriberStatus(a: SubscriberStatusArgs) filtered => Queue(Monitor, &a.queue_name);
    ListSubscribers(a: ListSubscribersArgs) filtered => Queue(Monitor, &a.queue_name);
    ExplainMessage(a: ExplainMessageArgs) filtered => Queue(Monitor, &a.queue_name);
    ListAttempts(a: ListAttemptsArgs) filtered => Queue(Monitor, &a.queue_name);
    PreviewSeek(a: PreviewSeekArgs) => Queue(Monitor, &a.queue_name);
    IsBalancerOn(_: IsBalancerOnArgs) => Cluster(Monitor);

    GetDefinition(a: GetDefinitionArgs) => Queue(Monitor, &a.queue_name);
    // Each of its changes is audited as the command that makes it.
    ApplyDefinition(a: ApplyDefinitionArgs) => Queue(Admin, &a.queue_name);

    CancelDelayed(a: CancelDelayedArgs) => Queue(Produce, &a.queue_name), audit shown(&a.handle);

    MessageScannerOpen(a: MessageScannerOpenArgs) => Queue(Consume, &a.queue_name);
    Fetch(a: FetchArgs) => match name(&a.what.subscriber) {
        [] => Queue(Consume, &a.queue_name),
        subscriber => Subscriber(Consume, &a.queue_name, subscriber),
    };
    Commit(a: CommitArgs) => Subscriber(Consume, &a.queue_name, &a.subscriber);
    CommitFetched(a: CommitFetchedArgs) => Subscriber(Consume, &a.queue_name, &a.subscriber);
    SeekSubscriber(a: SeekSubscriberArgs) => Subscriber(Consume, &a.queue_name, &a.subscriber),
        audit details::position(&a.position, &a.partitions);
    Subscribe(a: SubscribeArgs) => Subscriber(Consume, &a.queue_name, name(&a.registration.subscriber)),
        audit hosts(&a.registration.address);
    PrepareSubscriber(a: PrepareSubscriberArgs) => Subscriber(Consume, &a.queue_name, name(&a.registration.subscriber)), audit "";
    Attach(a: AttachArgs) => Subscriber(Consume, &a.queue_name, name(&a.registration.subscriber)), audit shown(&a.consumer_id);
    // A fixed endpoint keeps receiving after its creator is revoked, so a consumer cannot add one.
    AddSubscriber(a: AddSubscriberArgs) => {
        let action = if a.spec.addresses.as_ref().is_none_or(Vec::is_empty) { Consume } else { Admin };
        Subscriber(action, &a.queue_name, name(&a.spec.name))
    }, audit details::new_subscriber(&a.spec);

    CreateQueue(a: CreateQueueArgs) => Queue(Admin, name(&a.spec.name)), audit details::new_queue(&a.spec);
    AlterQueue(a: AlterQueueArgs) => Queue(Admin, &a.queue_name),
        audit format!("{}{}", details::queue_changes(&a.changes), dry_run(a.dry_run));
    EnableQueue(a: EnableQueueArgs) => Queue(Admin, &a.queue_name), audit "";
    DisableQueue(a: DisableQueueArgs) => Queue(Admin, &a.queue_name), audit "";
    TruncateQueue(a: TruncateQueueArgs) => Queue(Admin, &a.queue_name), audit "";
    DropQueue(a: DropQueueArgs) => Queue(Admin, &a.queue_name), audit "";
    SetSubscriber(a: SetSubscriberArgs) => Subscriber(Admin, &a.queue_name, &a.subscriber),
        audit details::option_values(&a.options);
    UpdateSubscriber(a: UpdateSubscriberArgs) => Subscriber(Admin, &a.queue_name, &a.subscriber),
        audit details::subscriber_changes(&a.changes);
    PauseSubscriber(a: PauseSubscriberArgs) => Subscriber(Admin, &a.queue_name, &a.subscriber), audit "";
    ResumeSubscriber(a: ResumeSubscriberArgs) => Subscriber(Admin, &a.queue_name, &a.subscriber), audit "";
    DeleteSubscriber(a: DeleteSubscriberArgs) => Subscriber(Admin, &a.queue_name, &a.subscriber), audit "";
    RedriveDeadLetters(a: RedriveDeadLettersArgs) => Subscriber(Admin, &a.queue_name, &a.subscriber),
        audit selection(a.ids.len());
    ContinueRedrive(a: ContinueRedriveArgs) => Subscriber(Admin, &a.queue_name, &a.subscriber), audit selection(a.ids.len());
    SkipMessage(a: SkipMessageArgs) => Subscriber(Admin, &a.queue_name, &a.subscriber),
        audit format!("partition {}{}", a.partition, dry_run(a.dry_run));
    SkipKey(a: SkipKeyArgs) => Subscriber(Admin, &a.queue_name, &a.subscriber),
        audit format!("key {}{}", shown(&a.key), dry_run(a.dry_run));
    ResendMessage(a: ResendMessageArgs) => Subscriber(Admin, &a.queue_name, &a.subscriber),
        audit format!("partition {} id {}:{}", a.partition, a.id.timestamp.unwrap_or(0), a.id.sequence_i_d.unwrap_or(0));
    LocateDeadLetters(a: LocateDeadLettersArgs) => Subscriber(Admin, &a.queue_name, &a.subscriber);
    DropDeadLetters(a: DropDeadLettersArgs) => Subscriber(Admin, &a.queue_name, &a.subscriber), audit selection(a.ids.len());

    MovePartition(a: MovePartitionArgs) => Cluster(Admin),
        audit format!("{}/{} to {}", shown(&a.queue_name), a.partition, shown(&a.broker));
    OpenBackup(a: OpenBackupArgs) => Cluster(Admin), audit "";
    OpenPartialBackup(a: OpenPartialBackupArgs) => Cluster(Admin), audit "";
    ReadBackup(_: ReadBackupArgs) => Cluster(Admin);
    CloseBackup(_: CloseBackupArgs) => Cluster(Admin);
    SwitchBalancer(a: SwitchBalancerArgs) => Cluster(Admin), audit if a.on { "on" } else { "off" };
    DecommissionBroker(a: DecommissionBrokerArgs) => Cluster(Admin), audit format!("{}{}", shown(&a.broker), dry_run(a.dry_run));
}

fn name(field: &Option<Vec<u8>>) -> &[u8] {
    field.as_deref().unwrap_or_default()
}

const fn dry_run(is_dry: bool) -> &'static str {
    if is_dry { " (dry run)" } else { "" }
}

fn selection(ids: usize) -> String {
    if ids == 0 { "all".to_owned() } else { format!("{ids} selected") }
}
