//! The kinds of problems.

use hqueue_protocol::generated::TProblem;

/// The worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Messages are lost, or cannot move until someone acts.
    Critical,
    Warning,
    /// It may be intended, so it does not fail `status --check`.
    Notice,
}

impl Severity {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
            Self::Notice => "notice",
        }
    }

    pub fn assign(self, problem: &mut TProblem) {
        problem.severity = Some(self.name().to_owned());
    }

    pub fn of(problem: &TProblem) -> Self {
        match problem.severity.as_deref() {
            Some("critical") => Self::Critical,
            Some("notice") => Self::Notice,
            _ => Self::Warning,
        }
    }
}

macro_rules! kinds {
    ($($kind:ident $name:literal $severity:ident,)*) => {
        /// Problems of the same severity are listed in this order, which puts causes before their effects.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Kind {
            $($kind,)*
        }

        impl Kind {
            const fn row(self) -> (&'static str, Severity) {
                match self {
                    $(Self::$kind => ($name, Severity::$severity),)*
                }
            }

            /// A peer's kind that this broker does not know is treated like `Other`, but keeps its name and severity.
            pub fn of(problem: &TProblem) -> Self {
                match problem.kind.as_deref() {
                    $(Some($name) => Self::$kind,)*
                    _ => Self::Other,
                }
            }
        }
    };
}

kinds! {
    BrokerDown "broker_down" Critical,
    Offline "offline" Critical,
    Unavailable "unavailable" Critical,
    PutsRejected "puts_rejected" Critical,
    MessagesLost "messages_lost" Critical,
    Broken "broken" Critical,
    Blocked "blocked" Critical,
    Failing "failing" Critical,
    Expired "expired" Critical,
    Incomplete "incomplete" Warning,
    Held "held" Warning,
    Memory "memory" Warning,
    Delayed "delayed" Warning,
    Outbox "outbox" Warning,
    Storage "storage" Warning,
    Settings "settings" Warning,
    NoSubscriber "no_subscriber" Warning,
    PastTtl "past_ttl" Warning,
    TaskFailing "task_failing" Warning,
    TaskUnknown "task_unknown" Warning,
    TaskExpired "task_expired" Warning,
    TaskHung "task_hung" Warning,
    WorkersFull "workers_full" Warning,
    EndpointsFailing "endpoints_failing" Warning,
    Waiting "waiting" Warning,
    Retrying "retrying" Warning,
    EndpointDown "endpoint_down" Warning,
    EndpointFailing "endpoint_failing" Warning,
    KeysFailing "keys_failing" Warning,
    Stuck "stuck" Warning,
    Other "other" Warning,
    DeadLetters "dead_letters" Warning,
    NoRelay "no_relay" Notice,
    Upgrading "upgrading" Notice,
    NearlyFull "nearly_full" Notice,
    LettersExpiring "letters_expiring" Notice,
    TaskSkipping "task_skipping" Notice,
    TasksSlow "tasks_slow" Notice,
    Behind "behind" Notice,
    Lagging "lagging" Notice,
    Disabled "disabled" Notice,
    Paused "paused" Notice,
    TaskPaused "task_paused" Notice,
    KeysWaiting "keys_waiting" Notice,
}

impl Kind {
    /// A problem can have another one in its circumstances.
    pub const fn usual_severity(self) -> Severity {
        self.row().1
    }

    /// A problem without a subject. The summary must not quote a key or a consumer's error, which have fields of their own.
    pub fn problem(self, summary: impl Into<String>) -> TProblem {
        let (name, severity) = self.row();
        TProblem {
            kind: Some(name.to_owned()),
            severity: Some(severity.name().to_owned()),
            text: None,
            broker: None,
            queue: None,
            subscriber: None,
            topic: None,
            endpoint: None,
            partition: None,
            message_i_d: None,
            summary: Some(summary.into()),
            detail: None,
            keys: None,
            backlog: None,
            error: None,
            error_time: None,
            response_body: None,
            affects_all_queues: None,
        }
    }

    pub fn of_queue(self, queue: &str, summary: impl Into<String>) -> TProblem {
        TProblem { queue: Some(queue.to_owned()), ..self.problem(summary) }
    }

    /// The summary must name no queue, because every caller who may monitor one sees it.
    pub fn of_all_queues(self, summary: impl Into<String>) -> TProblem {
        TProblem { affects_all_queues: Some(true), ..self.problem(summary) }
    }
}
