//! The table of the calls that clients can make. `access` takes the grants from it, and the Thrift gateway the handlers.
//!
//! A row has the form `Method(a: Arguments) -> service.handler [flags] => rule, audit details;`
//!
//! - The **handler** is a method of a service of [`Api`](super::Api). The gateway serves a row without one by itself, because the call
//!   needs its connection or returns stored messages.
//! - `routed`: a broker forwards the call to the partition's owner, which runs the same handler.
//! - `filtered`: `access::filter` removes from the result what the caller may not see.
//! - The **rule** is the grant that the call needs.
//! - With **audit**, a permitted call is recorded with these details, which never include secrets or messages.
//! - `=> named` follows if its name in that record depends on the arguments.
//!
//! Puts are not decoded into argument structs, and go through `Caller::authorize_put`.

/// Passes the rows to another macro.
macro_rules! client_calls {
    ($expand:ident) => {
        $expand! {
            Ping(_: PingArgs) -> status.ping => Authenticated;
            ReorderReplies(_: ReorderRepliesArgs) => Authenticated;
            OpenChannels(_: OpenChannelsArgs) => Authenticated;
            Identify(a: IdentifyArgs) -> greeter.identify
                => if a.queue_name.is_empty() { Authenticated } else { AnyGrant(&a.queue_name) };
            ListQueues(_: ListQueuesArgs) -> queues.list [filtered] => Authenticated;
            ClusterStatus(_: ClusterStatusArgs) -> status.cluster [filtered] => Authenticated;
            // The id is checked against its `Holder`.
            MessageScannerGet(_: MessageScannerGetArgs) => Authenticated;
            MessageScannerGetList(_: MessageScannerGetListArgs) => Authenticated;
            MessageScannerReport(_: MessageScannerReportArgs) -> scanners.report [routed] => Authenticated;
            MessageScannerClose(_: MessageScannerCloseArgs) -> scanners.close [routed] => Authenticated;
            Renew(_: RenewArgs) -> registrations.renew => Authenticated;
            Unsubscribe(_: UnsubscribeArgs) -> registrations.unsubscribe => Authenticated;

            DescribeQueue(a: DescribeQueueArgs) -> queues.describe => AnyGrant(&a.queue_name);
            GetQueueLocations(a: GetQueueLocationsArgs) -> status.locations => AnyGrant(&a.queue_name);
            GetDataLocations(a: GetDataLocationsArgs) -> status.data_locations => AnyGrant(&a.queue_name);
            ListDelayed(a: ListDelayedArgs) -> delayed.list [routed, filtered] => AnyGrant(&a.queue_name);
            ListSchedules(a: ListSchedulesArgs) -> named_puts.list_schedules [routed, filtered] => AnyGrant(&a.queue_name);
            // A search by key reveals keys, so it needs a grant that shows them.
            SelectDelayed(a: SelectDelayedArgs) -> delayed_jobs.list [filtered]
                => if a.selector.key.is_some() { DelayedKeys(&a.queue_name) } else { AnyGrant(&a.queue_name) }
                    .or_for_hash(a.selector.key.as_deref(), Consume, &a.queue_name);
            SelectJobs(a: SelectJobsArgs) -> jobs.select [filtered]
                => if a.selector.key.is_some() { JobKeys(&a.queue_name) } else { Queue(Monitor, &a.queue_name) }
                    .or_for_hash(a.selector.key.as_deref(), Consume, &a.queue_name);
            GetJobStatus(a: GetJobStatusArgs) -> job_statuses.get [routed, filtered] => AnyGrant(&a.queue_name);
            AwaitJob(a: AwaitJobArgs) [filtered] => AnyGrant(&a.queue_name);
            CountJobs(a: CountJobsArgs) -> job_counts.count => Queue(Monitor, &a.queue_name);
            ListJobsByState(a: ListJobsByStateArgs) -> job_list.page [filtered]
                => if a.selector.key.is_some() { JobKeys(&a.queue_name) } else { Queue(Monitor, &a.queue_name) }
                    .or_for_hash(a.selector.key.as_deref(), Consume, &a.queue_name);
            FindNamed(a: FindNamedArgs) -> named_puts.find
                => if a.with_message { Queue(Consume, &a.queue_name) } else { ProduceOrConsume(&a.queue_name) };
            CompareSchedule(a: CompareScheduleArgs) -> named_puts.compare_schedule => ProduceOrConsume(&a.queue_name);

            QueueStatus(a: QueueStatusArgs) -> status.queue [filtered] => Queue(Monitor, &a.queue_name);
            SubscriberStatus(a: SubscriberStatusArgs) -> status.subscriber [filtered] => Queue(Monitor, &a.queue_name);
            ListSubscribers(a: ListSubscribersArgs) -> status.subscribers [filtered] => Queue(Monitor, &a.queue_name);
            ExplainMessage(a: ExplainMessageArgs) -> messages.explain [routed, filtered] => Queue(Monitor, &a.queue_name);
            ExplainDelayed(a: ExplainDelayedArgs) -> delayed_explainer.explain [routed, filtered] => Queue(Monitor, &a.queue_name);
            ListJobs(a: ListJobsArgs) -> jobs.list [filtered] => Queue(Monitor, &a.queue_name);
            ListAttempts(a: ListAttemptsArgs) -> attempts.list [filtered] => Queue(Monitor, &a.queue_name);
            PreviewSeek(a: PreviewSeekArgs) -> seeks.preview_seek => Queue(Monitor, &a.queue_name);
            IsBalancerOn(_: IsBalancerOnArgs) -> cluster.is_balancer_on => Cluster(Monitor);

            GetDefinition(a: GetDefinitionArgs) -> definitions.get => Queue(Monitor, &a.queue_name);
            GetBriefDefinition(a: GetBriefDefinitionArgs) -> definitions.get_brief => Queue(Monitor, &a.queue_name);
            // Each of its changes is audited as the command that makes it.
            ApplyDefinition(a: ApplyDefinitionArgs) => Queue(Admin, &a.queue_name);

            CancelDelayed(a: CancelDelayedArgs) -> delayed.cancel [routed]
                => Queue(Produce, &a.queue_name), audit shown(&a.handle);
            CancelDelayedJobs(a: CancelDelayedJobsArgs) -> delayed_jobs.cancel
                => Queue(Produce, &a.queue_name).or_for_hash(a.selector.key.as_deref(), Admin, &a.queue_name),
                audit format!("{}{}", details::selector(&a.selector), dry_run(a.dry_run));
            // The state of the job decides which grant it needs.
            CancelJob(a: CancelJobArgs) -> job_changes.cancel [filtered]
                => ProduceOrSubscriber(&a.queue_name, or_tasks(&a.subscriber)), audit shown(&a.job_id);
            CancelNamed(a: CancelNamedArgs) -> named_puts.cancel => Queue(Produce, &a.queue_name),
                audit format!("name {} key {}", shown(&a.name), shown(&a.key));

            MessageScannerOpen(a: MessageScannerOpenArgs) -> scanners.open [routed] => Queue(Consume, &a.queue_name);
            Fetch(a: FetchArgs) => match name(&a.what.subscriber) {
                [] => Queue(Consume, &a.queue_name),
                subscriber => Subscriber(Consume, &a.queue_name, subscriber),
            };
            Commit(a: CommitArgs) -> reader.commit [routed] => Subscriber(Consume, &a.queue_name, &a.subscriber);
            CommitFetched(a: CommitFetchedArgs) -> reader.commit_fetched [routed]
                => Subscriber(Consume, &a.queue_name, &a.subscriber);
            SeekSubscriber(a: SeekSubscriberArgs) -> seeks.seek => Subscriber(Consume, &a.queue_name, &a.subscriber),
                audit details::position(&a.position, &a.partitions);
            MoveSubscriber(a: MoveSubscriberArgs) -> seeks.move_subscriber => Subscriber(Consume, &a.queue_name, &a.subscriber),
                audit format!("{}{}", details::position(&a.position, &a.partitions), keep_waiting(a.keep_waiting));
            Subscribe(a: SubscribeArgs) -> registrations.subscribe
                => Subscriber(Consume, &a.queue_name, name(&a.registration.subscriber)),
                audit hosts(&a.registration.address);
            PrepareSubscriber(a: PrepareSubscriberArgs) -> registrations.prepare
                => Subscriber(Consume, &a.queue_name, name(&a.registration.subscriber)), audit "";
            Attach(a: AttachArgs)
                => Subscriber(Consume, &a.queue_name, name(&a.registration.subscriber)), audit shown(&a.consumer_id);
            // A fixed endpoint keeps receiving after its creator is revoked, so a consumer cannot add one.
            AddSubscriber(a: AddSubscriberArgs) -> subscriptions.add => {
                let action = if a.spec.addresses.as_ref().is_none_or(Vec::is_empty) { Consume } else { Admin };
                Subscriber(action, &a.queue_name, name(&a.spec.name))
            }, audit details::new_subscriber(&a.spec);

            CreateQueue(a: CreateQueueArgs) -> queues.create
                => Queue(Admin, name(&a.spec.name)), audit details::new_queue(&a.spec);
            // The handler checks the grant for creating the queue or changing it.
            DeclareQueue(a: DeclareQueueArgs) -> declarations.declare
                => AnyGrant(name(&a.spec.name)), audit details::new_queue(&a.spec);
            AlterQueue(a: AlterQueueArgs) -> alter.alter => Queue(Admin, &a.queue_name),
                audit format!("{}{}", details::queue_changes(&a.changes), dry_run(a.dry_run));
            EnableQueue(a: EnableQueueArgs) -> queues.enable => Queue(Admin, &a.queue_name), audit "";
            DisableQueue(a: DisableQueueArgs) -> queues.disable => Queue(Admin, &a.queue_name), audit "";
            TruncateQueue(a: TruncateQueueArgs) -> queues.truncate => Queue(Admin, &a.queue_name), audit "";
            DropQueue(a: DropQueueArgs) -> queues.drop_queue => Queue(Admin, &a.queue_name), audit "";
            SetSubscriber(a: SetSubscriberArgs) -> subscriptions.set_options
                => Subscriber(Admin, &a.queue_name, &a.subscriber),
                audit details::option_values(&a.options);
            UpdateSubscriber(a: UpdateSubscriberArgs) -> subscriptions.update
                => Subscriber(Admin, &a.queue_name, &a.subscriber),
                audit details::subscriber_changes(&a.changes);
            ChangeSubscriber(a: ChangeSubscriberArgs) -> subscriptions.change
                => Subscriber(Admin, &a.queue_name, &a.subscriber),
                audit format!("{}{}", details::subscriber_changes(&a.changes), dry_run(a.dry_run));
            PauseSubscriber(a: PauseSubscriberArgs) -> subscriptions.pause
                => Subscriber(Operate, &a.queue_name, &a.subscriber), audit "";
            ResumeSubscriber(a: ResumeSubscriberArgs) -> resumes.resume
                => Subscriber(Admin, &a.queue_name, &a.subscriber), audit "";
            UnpauseSubscriber(a: UnpauseSubscriberArgs) -> subscriptions.unpause
                => Subscriber(Operate, &a.queue_name, &a.subscriber), audit "";
            PauseTopics(a: PauseTopicsArgs) -> subscriptions.pause_topics
                => Subscriber(Operate, &a.queue_name, &a.subscriber), audit details::topic_list(&a.topics);
            UnpauseTopics(a: UnpauseTopicsArgs) -> subscriptions.unpause_topics
                => Subscriber(Operate, &a.queue_name, &a.subscriber), audit details::topic_list(&a.topics);
            EndWaits(a: EndWaitsArgs) -> resumes.end_waits => Subscriber(Admin, &a.queue_name, &a.subscriber), audit "";
            ResumeKey(a: ResumeKeyArgs) -> selected_jobs.resume_key => Subscriber(Admin, &a.queue_name, &a.subscriber),
                audit format!("key {}", shown(&a.key));
            DeleteSubscriber(a: DeleteSubscriberArgs) -> subscriptions.delete
                => Subscriber(Admin, &a.queue_name, &a.subscriber), audit "";
            ForceDeleteSubscriber(a: ForceDeleteSubscriberArgs) -> subscriptions.force_delete
                => Subscriber(Admin, &a.queue_name, &a.subscriber), audit "(rerun finished jobs)";
            RedriveDeadLetters(a: RedriveDeadLettersArgs) -> messages.redrive [routed]
                => Subscriber(Admin, &a.queue_name, &a.subscriber),
                audit selection(a.ids.len());
            ContinueRedrive(a: ContinueRedriveArgs) -> messages.continue_redrive [routed]
                => Subscriber(Admin, &a.queue_name, &a.subscriber), audit selection(a.ids.len());
            SkipMessage(a: SkipMessageArgs) -> messages.skip [routed] => Subscriber(Admin, &a.queue_name, &a.subscriber),
                audit format!("partition {}{}", a.partition, dry_run(a.dry_run));
            SkipKey(a: SkipKeyArgs) -> selected_jobs.skip_key => Subscriber(Admin, &a.queue_name, &a.subscriber),
                audit format!("key {}{}", shown(&a.key), dry_run(a.dry_run));
            SkipJobs(a: SkipJobsArgs) -> selected_jobs.skip => Subscriber(Admin, &a.queue_name, &a.subscriber),
                audit format!("{}{}", details::selector(&a.selector), dry_run(a.dry_run))
                => named if a.selector.topic.is_some() { rpc::SkipJobs::NAME } else { rpc::SkipKey::NAME };
            ResumeJobs(a: ResumeJobsArgs) -> selected_jobs.resume => Subscriber(Admin, &a.queue_name, &a.subscriber),
                audit details::selector(&a.selector)
                => named if a.selector.topic.is_some() { rpc::ResumeJobs::NAME } else { rpc::ResumeKey::NAME };
            RetryJob(a: RetryJobArgs) -> job_changes.retry [filtered]
                => Subscriber(Operate, &a.queue_name, or_tasks(&a.subscriber)), audit shown(&a.job_id);
            CancelJobs(a: CancelJobsArgs) -> selection_changes.cancel
                => Subscriber(Operate, &a.queue_name, or_tasks(&a.subscriber))
                    .or_for_hash(a.selector.key.as_deref(), Admin, &a.queue_name),
                audit format!("{}{}", details::selector(&a.selector), dry_run(a.dry_run));
            RetryJobs(a: RetryJobsArgs) -> selection_changes.retry
                => Subscriber(Operate, &a.queue_name, or_tasks(&a.subscriber))
                    .or_for_hash(a.selector.key.as_deref(), Admin, &a.queue_name),
                audit format!("{}{}", details::selector(&a.selector), dry_run(a.dry_run));
            InterruptMessage(a: InterruptMessageArgs) -> job_commands.interrupt [routed]
                => Subscriber(Admin, &a.queue_name, &a.subscriber),
                audit format!("{}{}", details::message(a.partition, &a.id), dry_run(a.dry_run));
            InterruptKey(a: InterruptKeyArgs) -> selected_jobs.interrupt_key => Subscriber(Admin, &a.queue_name, &a.subscriber),
                audit format!("key {}{}", shown(&a.key), dry_run(a.dry_run));
            ResumeMessage(a: ResumeMessageArgs) -> job_commands.resume [routed]
                => Subscriber(Admin, &a.queue_name, &a.subscriber), audit details::message(a.partition, &a.id);
            ResendMessage(a: ResendMessageArgs) -> messages.resend [routed]
                => Subscriber(Admin, &a.queue_name, &a.subscriber),
                audit details::message(a.partition, &a.id);
            LocateDeadLetters(a: LocateDeadLettersArgs) -> messages.locate_dead_letters [routed]
                => Subscriber(Admin, &a.queue_name, &a.subscriber);
            DropDeadLetters(a: DropDeadLettersArgs) -> messages.drop_dead_letters [routed]
                => Subscriber(Admin, &a.queue_name, &a.subscriber), audit selection(a.ids.len());

            MovePartition(a: MovePartitionArgs) -> cluster.move_partition => Cluster(Admin),
                audit format!("{}/{} to {}", shown(&a.queue_name), a.partition, shown(&a.broker));
            OpenBackup(a: OpenBackupArgs) -> backups.open => Cluster(Admin), audit "";
            OpenPartialBackup(a: OpenPartialBackupArgs) -> backups.open_partial => Cluster(Admin), audit "";
            ReadBackup(_: ReadBackupArgs) -> backups.read => Cluster(Admin);
            CloseBackup(_: CloseBackupArgs) -> backups.close => Cluster(Admin);
            SwitchBalancer(a: SwitchBalancerArgs) -> cluster.switch_balancer
                => Cluster(Admin), audit if a.on { "on" } else { "off" };
            ForgetOutboxes(_: ForgetOutboxesArgs) -> cluster.forget_outboxes => Cluster(Admin), audit "";
            DecommissionBroker(a: DecommissionBrokerArgs) -> cluster.decommission
                => Cluster(Admin), audit format!("{}{}", shown(&a.broker), dry_run(a.dry_run));
        }
    };
}
pub(crate) use client_calls;
