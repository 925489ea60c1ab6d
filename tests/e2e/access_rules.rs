//! Every method of the IDL, called by every kind of caller. The queue does not exist, so a permitted call changes nothing.

use hqueue_protocol::client::{ClientError, Credentials};
use hqueue_protocol::generated::TErrorCode;
use hqueue_tests::security::{Client, Security};

const IDL: &str = include_str!("../../idl/hqueue.thrift");

/// Calls name the queue `orders` and the subscriber `mailer`.
const PRINCIPALS: &[(&str, &str)] = &[
    ("outsider", "admin:payroll"),
    ("monitor", "monitor:orders"),
    ("operator", "monitor:*"),
    ("support", "operate:orders"),
    ("producer", "produce:orders"),
    ("consumer", "consume:ord*"),
    ("mailer", "consume:orders:mail*"),
    ("billing", "consume:orders:billing"),
    ("owner", "admin:orders"),
    ("root", "admin:*"),
];

/// The principals that may call each group of methods.
const RULES: &[(&str, &str)] = &[
    ("monitor operator support consumer mailer billing owner root", "getDefinition getBriefDefinition"),
    ("owner root", "applyDefinition"),
    // The queue is missing, so this would create it.
    ("owner root", "declareQueue"),
    ("producer owner root", "publishNamed publishNamedMany cancelNamed cancelDelayedJobs"),
    ("consumer mailer billing owner root", "findNamed"),
    ("producer consumer mailer billing owner root", "compareSchedule"),
    ("root", "forgetOutboxes"),
    ("outsider monitor operator support producer consumer mailer billing owner root", "reorderReplies openChannels"),
    (
        "outsider monitor operator support producer consumer mailer billing owner root",
        "ping listQueues clusterStatus renew unsubscribe messageScannerGet messageScannerGetList messageScannerReport messageScannerClose",
    ),
    (
        "monitor operator support producer consumer mailer billing owner root",
        "identify describeQueue getQueueLocations getDataLocations listDelayed listSchedules getJobStatus awaitJob selectDelayed",
    ),
    (
        "monitor operator support consumer mailer billing owner root",
        "queueStatus listSubscribers explainMessage previewSeek listAttempts listJobs explainDelayed",
    ),
    ("monitor operator support consumer mailer billing owner root", "subscriberStatus selectJobs listJobsByState countJobs"),
    ("consumer mailer billing owner root", "messageScannerOpenFiltered"),
    (
        "consumer mailer owner root",
        "fetchFiltered subscribeFiltered prepareSubscriberFiltered attachFiltered addSubscriberFiltered",
    ),
    ("owner root", "updateSubscriberFiltered"),
    ("operator root", "isBalancerOn"),
    (
        "producer owner root",
        "putMessage putMessages putMessageWithPid putMessagesWithPid putMessagesForIds publish publishMany cancelDelayed",
    ),
    ("consumer mailer billing owner root", "messageScannerOpen"),
    ("consumer mailer owner root", "fetch commit commitFetched subscribe prepareSubscriber attach addSubscriber seekSubscriber"),
    ("owner root", "createQueue alterQueue enableQueue disableQueue truncateQueue dropQueue redriveDeadLetters dropDeadLetters"),
    ("owner root", "setSubscriber updateSubscriber resumeSubscriber deleteSubscriber skipMessage continueRedrive"),
    ("root", "movePartition switchBalancer decommissionBroker openBackup openPartialBackup readBackup closeBackup"),
    ("owner root", "locateDeadLetters resendMessage skipKey endWaits resumeKey changeSubscriber"),
    ("consumer mailer owner root", "moveSubscriber"),
    ("owner root", "forceDeleteSubscriber"),
    ("owner root", "interruptMessage interruptKey resumeMessage skipJobs resumeJobs"),
    ("support producer consumer mailer owner root", "cancelJob"),
    ("support owner root", "retryJob cancelJobs retryJobs pauseSubscriber unpauseSubscriber pauseTopics unpauseTopics"),
    ("", "addDeadLetter addDeadLetters findDeadLetters offerLetters"),
];

#[derive(Debug, PartialEq)]
enum Outcome {
    Allowed,
    Unauthenticated,
    Forbidden,
    NoSuchMethod,
}

/// Each method that a broker serves, other than `authenticate`, with binary-encoded arguments.
fn methods() -> Vec<(&'static str, Vec<u8>)> {
    let services = IDL
        .split("\nservice ")
        .skip(1)
        .filter(|service| !service.starts_with("HQueueSubscriberService") && !service.starts_with("HQueueStreamService"));
    let lines = services.flat_map(|service| service.split("\n}").next().unwrap().lines()).map(str::trim);
    let parse = |line: &'static str| {
        let (head, rest) = line.split_once('(')?;
        let parameters = rest.split(')').next()?.replace("<string, ", "<string,");
        let fields = parameters.split_terminator(", ").flat_map(encode_parameter);
        Some((head.rsplit(' ').next()?, fields.chain([0]).collect()))
    };
    let declarations = lines.filter(|line| !line.starts_with(['/', '*']) && !line.starts_with("throws"));
    declarations.filter_map(parse).filter(|(name, _)| *name != "authenticate").collect()
}

fn encode_parameter(parameter: &str) -> Vec<u8> {
    let [id, kind, name] = parameter.split(' ').collect::<Vec<_>>()[..] else { panic!("cannot parse {parameter:?}") };
    let id: u8 = id.trim_end_matches(':').parse().unwrap();
    let text = |id, text: &str| [&[11, 0, id, 0, 0, 0, text.len() as u8], text.as_bytes()].concat();
    let message = || [text(3, "topic"), text(4, "value")].concat();
    let messages = |id| [vec![15, 0, id, 12, 0, 0, 0, 1], message(), vec![0]].concat();
    let structure = |fields| [vec![12, 0, id], fields, vec![0]].concat();
    match kind {
        "Text" | "string" | "binary" => text(id, if name == "queueName" { "orders" } else { "mailer" }),
        "bool" => vec![2, 0, id, 1],
        "i16" => vec![6, 0, id, 0, 0],
        "i32" | "ScannerID" => vec![8, 0, id, 0, 0, 0, 1],
        "i64" => vec![10, 0, id, 0, 0, 0, 0, 0, 0, 0, 1],
        "map<string,string>" => vec![13, 0, id, 11, 11, 0, 0, 0, 0],
        "list<binary>" => vec![15, 0, id, 11, 0, 0, 0, 0],
        "list<i16>" => vec![15, 0, id, 6, 0, 0, 0, 0],
        "list<TDeadLetterID>" | "list<TMessageID>" | "list<TPublishRequest>" | "list<TNaming>" => vec![15, 0, id, 12, 0, 0, 0, 0],
        "list<TMessage>" => messages(id),
        "TMessage" => structure(message()),
        "TPublishRequest" => structure(messages(1)),
        "TQueueSpec" => structure(text(1, "orders")),
        "TSubscriberSpec" | "TRegistration" => structure(text(1, "mailer")),
        "TFetch" => structure(text(2, "mailer")),
        _ => structure(Vec::new()),
    }
}

fn outcome(client: &Client, method: &'static str, args: &[u8]) -> Outcome {
    match client.call_encoded(method, args.to_vec()) {
        Err(ClientError::Refused { code: TErrorCode::UNAUTHENTICATED, .. }) => Outcome::Unauthenticated,
        Err(ClientError::Refused { code: TErrorCode::FORBIDDEN, .. }) => Outcome::Forbidden,
        Ok(()) | Err(ClientError::Refused { .. }) => Outcome::Allowed,
        Err(ClientError::Exception { reason, .. }) if reason.contains(&format!("method {method}")) => Outcome::NoSuchMethod,
        Err(error) => panic!("{method}: {error}"),
    }
}

#[test]
fn every_method_has_a_rule_and_follows_it() {
    let security = Security::init();
    for (name, grant) in PRINCIPALS {
        security.add(name, &[grant]);
    }
    let tls = |certificate| Credentials::tls(security.connector(certificate));
    let certified = ["producer", "root"].map(|name| (name, tls(Some(security.certificate(name, "client")))));
    let broker = security.broker(&[]);
    let peer = Client::new(&broker, tls(Some(security.certificate("peer", "broker"))));
    let mut clients: Vec<_> = PRINCIPALS.iter().map(|(name, _)| (*name, security.client(&broker, name))).collect();
    clients.extend(certified.map(|(name, credentials)| (name, Client::new(&broker, credentials))));
    let has = |words: &str, word| words.split(' ').any(|other| other == word);
    assert_eq!(methods().len(), RULES.iter().flat_map(|rule| rule.1.split(' ')).count(), "RULES must list every IDL method");

    let mut wrong = Vec::new();
    for (method, args) in methods() {
        let (allowed, _) = RULES.iter().find(|rule| has(rule.1, method)).unwrap_or_else(|| panic!("{method} has no rule"));
        let forwarded: &'static str = format!("owner:{method}").leak();
        let mut expect = |who: &str, client: &Client, method, expected| {
            let found = outcome(client, method, &args);
            wrong.extend((found != expected).then(|| format!("{method} as {who}: {found:?}, expected {expected:?}")));
        };
        // HQueueBrokerService is served only under its `owner:` names.
        let unless_internal = |outcome| if allowed.is_empty() { Outcome::NoSuchMethod } else { outcome };
        for (name, client) in &clients {
            expect(name, client, method, unless_internal(if has(allowed, name) { Outcome::Allowed } else { Outcome::Forbidden }));
            expect(name, client, forwarded, Outcome::Forbidden);
        }
        expect("a broker", &peer, if allowed.is_empty() { forwarded } else { method }, Outcome::Allowed);
        let anonymous = Client::new(&broker, tls(None));
        expect("nobody", &anonymous, method, unless_internal(Outcome::Unauthenticated));
        expect("nobody", &anonymous, forwarded, Outcome::Unauthenticated);
        expect("plaintext", &Client::new(&broker, Credentials::default()), forwarded, Outcome::Unauthenticated);
    }
    assert!(wrong.is_empty(), "{wrong:#?}");

    let subscriber = Client::new(&broker, tls(Some(security.certificate("admin", "subscriber"))));
    for method in ["clusterStatus", "owner:clusterStatus"] {
        subscriber.call_encoded(method, vec![0]).unwrap_err();
    }
}
