//! The kinds of grant that a call can need. A method that has no row in `api::calls` cannot be dispatched.

use std::fmt;

use hqueue_protocol::rpc::{self, Method};
use hqueue_protocol::unique::is_hash;
use hqueue_security::Action::{self, Admin, Consume, Monitor, Operate, Produce};
use hqueue_security::Principal;

use self::Rule::{
    AnyGrant, Authenticated, Cluster, DelayedKeys, JobKeys, ProduceOrConsume, ProduceOrSubscriber, Queue, Subscriber,
};
use super::details::{self, hosts, shown};
use super::filter::Filter;
use crate::api::jobs::or_tasks;
use crate::api::{TestEventArgs, client_calls};

#[derive(Clone, Copy, Debug)]
pub enum Rule<'a> {
    Authenticated,
    AnyGrant(&'a [u8]),
    /// For the names and keys of delayed puts, which both sides of an application know.
    ProduceOrConsume(&'a [u8]),
    /// The same, or to operate.
    DelayedKeys(&'a [u8]),
    /// To consume or operate. A search by key reveals which keys have jobs.
    JobKeys(&'a [u8]),
    /// To operate, to produce, or to consume as this subscriber. The handler finds out whether the latter two are enough.
    ProduceOrSubscriber(&'a [u8], &'a [u8]),
    Queue(Action, &'a [u8]),
    /// The action on a queue, as one of its subscribers.
    Subscriber(Action, &'a [u8], &'a [u8]),
    /// The action on `*`.
    Cluster(Action),
    Broker,
}

impl<'a> Rule<'a> {
    /// This rule, unless the key is the hash of a unique job. That reveals the arguments, and needs the other action.
    pub(super) fn or_for_hash(self, key: Option<&[u8]>, action: Action, queue: &'a [u8]) -> Self {
        if key.is_some_and(is_hash) { Queue(action, queue) } else { self }
    }

    pub(super) fn allows(self, principal: &Principal) -> bool {
        match self {
            Authenticated => true,
            AnyGrant(queue) => principal.has_grant_on(queue),
            ProduceOrConsume(queue) => principal.may(Produce, queue, None) || principal.may(Consume, queue, None),
            DelayedKeys(queue) => principal.may(Produce, queue, None) || JobKeys(queue).allows(principal),
            JobKeys(queue) => principal.may(Consume, queue, None) || principal.may(Operate, queue, None),
            ProduceOrSubscriber(queue, name) => {
                [Operate, Produce, Consume].into_iter().any(|action| principal.may(action, queue, Some(name)))
            }
            Queue(action, queue) => principal.may(action, queue, None),
            Subscriber(action, queue, subscriber) => principal.may(action, queue, Some(subscriber)),
            Cluster(action) => principal.may_everywhere(action),
            Self::Broker => false,
        }
    }

    /// `QUEUE`, `QUEUE/SUBSCRIBER`, or `*` for the cluster.
    pub(super) fn resource(self) -> String {
        match self {
            AnyGrant(queue) | ProduceOrConsume(queue) | DelayedKeys(queue) | JobKeys(queue) | Queue(_, queue) => shown(queue),
            Subscriber(_, queue, subscriber) | ProduceOrSubscriber(queue, subscriber) => {
                format!("{}/{}", shown(queue), shown(subscriber))
            }
            Authenticated | Cluster(_) | Self::Broker => "*".to_owned(),
        }
    }

    pub(super) fn is_administered_by(self, principal: &Principal) -> bool {
        match self {
            AnyGrant(queue)
            | ProduceOrConsume(queue)
            | DelayedKeys(queue)
            | JobKeys(queue)
            | ProduceOrSubscriber(queue, _)
            | Queue(_, queue)
            | Subscriber(_, queue, _) => principal.may(Admin, queue, None),
            Authenticated | Cluster(_) | Self::Broker => principal.may_everywhere(Admin),
        }
    }
}

impl fmt::Display for Rule<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Authenticated => f.write_str("to authenticate"),
            AnyGrant(queue) => write!(f, "a grant on queue {}", shown(queue)),
            ProduceOrConsume(queue) => write!(f, "the grant produce:{0} or consume:{0}", shown(queue)),
            DelayedKeys(queue) => write!(f, "the grant produce:{0} or consume:{0}, or operate:{0}", shown(queue)),
            JobKeys(queue) => write!(f, "the grant consume:{0} or operate:{0}", shown(queue)),
            ProduceOrSubscriber(queue, name) => {
                write!(f, "the grant produce:{0} or consume:{0}:{1}, or operate:{0}", shown(queue), shown(name))
            }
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

    /// The name of the call in the audit log.
    fn method(&self) -> &'static str {
        Self::METHOD
    }

    fn rule(&self) -> Rule<'_>;

    /// Details for the audit log, if a permitted call is recorded. They never include secrets or messages.
    fn audit(&self) -> Option<String> {
        None
    }
}

macro_rules! rules {
    (@filter $ty:ident filtered) => {};
    (@filter $ty:ident routed, filtered) => {};
    (@filter $ty:ident $(routed)?) => { impl<T> Filter<T> for rpc::$ty {} };
    ($(
        $method:ident($args:tt: $ty:ident) $(-> $service:ident.$handler:ident)? $([$($flag:ident),*])?
            => $rule:expr $(, audit $details:expr)? $(=> named $audit_name:expr)?;
    )*) => { $(
        rules!(@filter $ty $($($flag),*)?);

        impl Guarded for rpc::$ty {
            const METHOD: &'static str = audit_name(rpc::$method::NAME);

            $(fn method(&self) -> &'static str {
                let $args = self;
                $audit_name
            })?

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

client_calls!(rules);

/// Only the HTTP API has this call.
impl Guarded for TestEventArgs {
    const METHOD: &'static str = "sendTestEvent";

    fn rule(&self) -> Rule<'_> {
        Subscriber(Admin, self.queue.as_bytes(), self.subscriber.as_bytes())
    }

    fn audit(&self) -> Option<String> {
        Some(String::new())
    }
}

impl<T> Filter<T> for TestEventArgs {}

fn name(field: &Option<Vec<u8>>) -> &[u8] {
    field.as_deref().unwrap_or_default()
}

const fn dry_run(is_dry: bool) -> &'static str {
    if is_dry { " (dry run)" } else { "" }
}

const fn keep_waiting(keeps: bool) -> &'static str {
    if keeps { " (keep waiting)" } else { "" }
}

/// A command has one name in the audit log, whichever method the client uses for it.
const fn audit_name(method: &'static str) -> &'static str {
    match method.as_bytes() {
        b"changeSubscriber" => rpc::UpdateSubscriber::NAME,
        b"endWaits" => rpc::ResumeSubscriber::NAME,
        b"forceDeleteSubscriber" => rpc::DeleteSubscriber::NAME,
        b"moveSubscriber" => rpc::SeekSubscriber::NAME,
        _ => method,
    }
}

fn selection(ids: usize) -> String {
    if ids == 0 { "all".to_owned() } else { format!("{ids} selected") }
}
