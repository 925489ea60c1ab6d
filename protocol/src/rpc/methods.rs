//! The table of methods.

use std::collections::BTreeMap;

use thrift::protocol::{TInputProtocol, TOutputProtocol};

use super::{Arguments, Method, WireValue, read_fields, write_field};
use crate::filter::Filter;
use crate::generated::*;

/// A line is: the marker, the name of the method, the name of the arguments' struct, the arguments with their field numbers and
/// the type of the result. What the methods do stands in `idl/hqueue.thrift`.
macro_rules! methods {
    ($(
        $marker:ident = $name:literal $args:ident ( $($id:literal: $field:ident: $t:ty),* ) -> $success:ty $(, filter in $filtered:ident)?;
    )*) => { $(
        #[doc = concat!("`", $name, "`")]
        #[derive(Clone, Copy, Debug)]
        pub struct $marker;

        #[doc = concat!("What `", $name, "` takes.")]
        #[derive(Clone, Debug, PartialEq)]
        pub struct $args {
            $(pub $field: $t,)*
        }

        impl Method for $marker {
            const NAME: &'static str = $name;
            const AT_OWNER: &'static str = concat!("owner:", $name);
            type Args = $args;
            type Success = $success;

            $(const ACCEPTS_FILTER: bool = true;

            fn name_for(args: &$args) -> &'static str {
                if Filter::from_wire(args.$filtered.filter.clone()).is_empty() { $name } else { concat!($name, "Filtered") }
            }

            fn owner_name_for(args: &$args) -> &'static str {
                if Self::name_for(args) == $name { Self::AT_OWNER } else { concat!("owner:", $name, "Filtered") }
            })?
        }

        impl Arguments for $args {
            fn write_fields(&self, out: &mut dyn TOutputProtocol) -> thrift::Result<()> {
                $(write_field(out, $id, &self.$field)?;)*
                let _ = out;
                Ok(())
            }

            fn read(input: &mut dyn TInputProtocol) -> thrift::Result<Result<Self, &'static str>> {
                $(let mut $field = <$t>::absent();)*
                read_fields(input, &mut |input, field| match field {
                    $(($id, ttype) if ttype == <$t>::TYPE => <$t>::read(input).map(|v| $field = Some(v)),)*
                    (_, ttype) => input.skip(ttype),
                })?;
                $(let Some($field) = $field else { return Ok(Err(stringify!($field))) };)*
                Ok(Ok(Self { $($field),* }))
            }
        }
    )* };
}

// HQueueSubscriberService, which declares no error
methods! {
    ConsumeMessages = "consumeMessages" ConsumeMessagesArgs(1: messages: Vec<TMessage>) -> i32;
}

// HQueueStreamService, which declares no error
methods! {
    OpenStream = "openStream" OpenStreamArgs() -> ();
}

// HQueueService
methods! {
    MessageScannerOpen = "messageScannerOpen"
        MessageScannerOpenArgs(1: queue_name: Text, 2: partition: i16, 3: scan: TMessageScan) -> ScannerID, filter in scan;
    MessageScannerGet = "messageScannerGet" MessageScannerGetArgs(1: id: ScannerID) -> TMessage;
    MessageScannerGetList = "messageScannerGetList"
        MessageScannerGetListArgs(1: id: ScannerID, 2: nb_messages: i32) -> Vec<TMessage>;
    MessageScannerClose = "messageScannerClose" MessageScannerCloseArgs(1: id: ScannerID) -> ();
    PutMessage = "putMessage" PutMessageArgs(1: queue_name: Text, 2: message: TMessage) -> ();
    PutMessages = "putMessages" PutMessagesArgs(1: queue_name: Text, 2: messages: Vec<TMessage>) -> ();
    PutMessageWithPid = "putMessageWithPid"
        PutMessageWithPidArgs(1: queue_name: Text, 2: partition: i16, 3: message: TMessage) -> ();
    PutMessagesWithPid = "putMessagesWithPid"
        PutMessagesWithPidArgs(1: queue_name: Text, 2: partition: i16, 3: messages: Vec<TMessage>) -> ();
    GetQueueLocations = "getQueueLocations" GetQueueLocationsArgs(1: queue_name: Text) -> Vec<Text>;
    GetDataLocations = "getDataLocations" GetDataLocationsArgs(1: queue_name: Text) -> Vec<Text>;
    PutMessagesForIds = "putMessagesForIds"
        PutMessagesForIdsArgs(1: queue_name: Text, 2: partition: i16, 3: messages: Vec<TMessage>) -> TPutResult;
    Fetch = "fetch" FetchArgs(1: queue_name: Text, 2: partition: i16, 3: what: TFetch) -> TFetched, filter in what;
    Commit = "commit" CommitArgs(1: queue_name: Text, 2: subscriber: Text, 3: partition: i16, 4: next_id: TMessageID) -> ();
    Subscribe = "subscribe" SubscribeArgs(1: queue_name: Text, 2: registration: TRegistration) -> TRegistered, filter in registration;
    Renew = "renew" RenewArgs(1: registration_id: i64) -> ();
    Unsubscribe = "unsubscribe" UnsubscribeArgs(1: registration_id: i64) -> ();
    MessageScannerReport = "messageScannerReport" MessageScannerReportArgs(1: id: ScannerID) -> TScanReport;
    Authenticate = "authenticate" AuthenticateArgs(1: token: String) -> ();
    Ping = "ping" PingArgs() -> ();
    ReorderReplies = "reorderReplies" ReorderRepliesArgs() -> i32;
    OpenChannels = "openChannels" OpenChannelsArgs() -> i32;
    Publish = "publish" PublishArgs(1: queue_name: Text, 2: request: TPublishRequest) -> TPublishResult;
    ListDelayed = "listDelayed" ListDelayedArgs(1: queue_name: Text, 2: after_handle: String, 3: limit: i32) -> Vec<TDelayedPut>;
    CancelDelayed = "cancelDelayed" CancelDelayedArgs(1: queue_name: Text, 2: handle: String) -> ();
    CommitFetched = "commitFetched" CommitFetchedArgs(
        1: queue_name: Text, 2: subscriber: Text, 3: partition: i16, 4: next_id: TMessageID, 5: committed_id: TMessageID
    ) -> bool;
    PublishMany = "publishMany" PublishManyArgs(1: queue_name: Text, 2: requests: Vec<TPublishRequest>) -> Vec<TPublishOutcome>;
    Attach = "attach" AttachArgs(1: queue_name: Text, 2: registration: TRegistration, 3: consumer_id: String) -> TAttached,
        filter in registration;
    Identify = "identify" IdentifyArgs(1: queue_name: Text) -> TIdentity;
    PrepareSubscriber = "prepareSubscriber" PrepareSubscriberArgs(1: queue_name: Text, 2: registration: TRegistration) -> TPrepared,
        filter in registration;
}

// HQueueAdminService
methods! {
    CreateQueue = "createQueue" CreateQueueArgs(1: spec: TQueueSpec) -> Vec<String>;
    ListQueues = "listQueues" ListQueuesArgs() -> Vec<TQueueDescription>;
    DescribeQueue = "describeQueue" DescribeQueueArgs(1: queue_name: Text) -> TQueueDescription;
    DisableQueue = "disableQueue" DisableQueueArgs(1: queue_name: Text) -> ();
    EnableQueue = "enableQueue" EnableQueueArgs(1: queue_name: Text) -> ();
    DropQueue = "dropQueue" DropQueueArgs(1: queue_name: Text) -> ();
    TruncateQueue = "truncateQueue" TruncateQueueArgs(1: queue_name: Text) -> ();
    AddSubscriber = "addSubscriber" AddSubscriberArgs(1: queue_name: Text, 2: spec: TSubscriberSpec) -> (), filter in spec;
    DeleteSubscriber = "deleteSubscriber" DeleteSubscriberArgs(1: queue_name: Text, 2: subscriber: Text) -> ();
    SetSubscriber = "setSubscriber"
        SetSubscriberArgs(1: queue_name: Text, 2: subscriber: Text, 3: options: BTreeMap<String, String>) -> ();
    PauseSubscriber = "pauseSubscriber" PauseSubscriberArgs(1: queue_name: Text, 2: subscriber: Text) -> ();
    ResumeSubscriber = "resumeSubscriber" ResumeSubscriberArgs(1: queue_name: Text, 2: subscriber: Text) -> ();
    SeekSubscriber = "seekSubscriber"
        SeekSubscriberArgs(1: queue_name: Text, 2: subscriber: Text, 3: position: String, 4: partitions: Vec<i16>) -> ();
    RedriveDeadLetters = "redriveDeadLetters"
        RedriveDeadLettersArgs(1: queue_name: Text, 2: subscriber: Text, 3: ids: Vec<TDeadLetterID>) -> TRedriven;
    DropDeadLetters = "dropDeadLetters"
        DropDeadLettersArgs(1: queue_name: Text, 2: subscriber: Text, 3: ids: Vec<TDeadLetterID>) -> i32;
    ExplainMessage = "explainMessage"
        ExplainMessageArgs(1: queue_name: Text, 2: partition: i16, 3: id: TMessageID, 4: subscriber: Text) -> TExplanation;
    ListSubscribers = "listSubscribers" ListSubscribersArgs(1: queue_name: Text) -> Vec<TSubscriptionStatus>;
    QueueStatus = "queueStatus" QueueStatusArgs(1: queue_name: Text) -> TQueueStatus;
    SubscriberStatus = "subscriberStatus" SubscriberStatusArgs(1: queue_name: Text, 2: subscriber: Text) -> TQueueStatus;
    ClusterStatus = "clusterStatus" ClusterStatusArgs() -> TClusterStatus;
    MovePartition = "movePartition" MovePartitionArgs(1: queue_name: Text, 2: partition: i16, 3: broker: String) -> ();
    SwitchBalancer = "switchBalancer" SwitchBalancerArgs(1: on: bool) -> ();
    IsBalancerOn = "isBalancerOn" IsBalancerOnArgs() -> bool;
    DecommissionBroker = "decommissionBroker" DecommissionBrokerArgs(1: broker: String, 2: dry_run: bool) -> Vec<TLostPartitions>;
    OpenBackup = "openBackup" OpenBackupArgs() -> TBackup;
    OpenPartialBackup = "openPartialBackup" OpenPartialBackupArgs() -> TPartialBackup;
    ReadBackup = "readBackup" ReadBackupArgs(1: id: i64) -> Vec<TBackupPart>;
    CloseBackup = "closeBackup" CloseBackupArgs(1: id: i64) -> ();
    AlterQueue = "alterQueue" AlterQueueArgs(1: queue_name: Text, 2: changes: TQueueChanges, 3: dry_run: bool) -> Vec<String>;
    UpdateSubscriber = "updateSubscriber"
        UpdateSubscriberArgs(1: queue_name: Text, 2: subscriber: Text, 3: changes: TSubscriberChanges) -> (), filter in changes;
    GetDefinition = "getDefinition" GetDefinitionArgs(1: queue_name: Text) -> String;
    ApplyDefinition = "applyDefinition"
        ApplyDefinitionArgs(1: queue_name: Text, 2: definition: String, 3: dry_run: bool, 4: confirmed: bool) -> String;
    PreviewSeek = "previewSeek"
        PreviewSeekArgs(1: queue_name: Text, 2: subscriber: Text, 3: position: String, 4: partitions: Vec<i16>) -> TSeekPreview;
    ListAttempts = "listAttempts" ListAttemptsArgs(1: queue_name: Text, 2: subscriber: Text, 3: query: TAttemptQuery) -> TAttempts;
    ResendMessage = "resendMessage"
        ResendMessageArgs(1: queue_name: Text, 2: subscriber: Text, 3: partition: i16, 4: id: TMessageID) -> TResent;
    ContinueRedrive = "continueRedrive" ContinueRedriveArgs(
        1: queue_name: Text, 2: subscriber: Text, 3: ids: Vec<TDeadLetterID>, 4: resume_id: TMessageID
    ) -> TRedriven;
    SkipMessage = "skipMessage" SkipMessageArgs(
        1: queue_name: Text, 2: subscriber: Text, 3: partition: i16, 4: expected_id: String, 5: dry_run: bool
    ) -> TMessageID;
    LocateDeadLetters = "locateDeadLetters"
        LocateDeadLettersArgs(1: queue_name: Text, 2: subscriber: Text, 3: ids: Vec<TMessageID>) -> Vec<TDeadLetterID>;
    SkipKey = "skipKey" SkipKeyArgs(1: queue_name: Text, 2: subscriber: Text, 3: key: Text, 4: dry_run: bool) -> TSkippedKey;
}

// HQueueBrokerService
methods! {
    AddDeadLetter = "addDeadLetter" AddDeadLetterArgs(1: queue_name: Text, 2: letter: TMessage) -> ();
    Redeliver = "redeliver"
        RedeliverArgs(1: queue_name: Text, 2: subscriber: Text, 3: partition: i16, 4: messages: Vec<TMessage>) -> i32;
    FindDeadLetters = "findDeadLetters"
        FindDeadLettersArgs(1: queue_name: Text, 2: partition: i16, 3: id: TMessageID) -> Vec<TKeptLetter>;
    SeekOwned = "seekOwned"
        SeekOwnedArgs(1: queue_name: Text, 2: subscriber: Text, 3: position: String, 4: partitions: Vec<i16>) -> Vec<i16>;
    OfferLetters = "offerLetters" OfferLettersArgs(
        1: queue_name: Text, 2: subscriber: Text, 3: messages: Vec<TMessage>, 4: wait_ms: i32, 5: withdraw: bool
    ) -> TOffered;
}
