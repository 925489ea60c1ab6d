//! Many delayed or named puts in one call, to the queue `q`.

use hqueue_protocol::generated::{TErrorCode, TErrorReason, THQueueServiceSyncClient, TNaming, TPublishOutcome, TPublishRequest};

use crate::Broker;
use crate::message::to_put;

/// A job that is due in an hour. An empty key or idempotency key means none.
#[must_use]
pub fn job(key: &str, once: &str, value: &str) -> TPublishRequest {
    TPublishRequest {
        messages: Some(vec![to_put("t", value)]),
        partition_i_d: None,
        key: Some(key.into()),
        idempotency_key: Some(once.into()),
        delay_ms: Some(3_600_000),
        ordered_by_key: Some(true),
        ..Default::default()
    }
}

#[must_use]
pub fn naming(name: &str) -> TNaming {
    TNaming { name: Some(name.to_owned()), ..Default::default() }
}

/// One word for each outcome.
#[must_use]
pub fn words(outcomes: &[TPublishOutcome]) -> Vec<&'static str> {
    let word = |outcome: &TPublishOutcome| match (&outcome.result, &outcome.error) {
        (Some(result), _) if result.duplicate == Some(true) => "duplicate",
        (Some(result), _) if result.replaced == Some(true) => "replaced",
        (Some(_), _) => "stored",
        (_, Some(error)) if error.reason == Some(TErrorReason::EARLIER_FAILED.0) => "skipped",
        (_, Some(error)) if error.code == Some(TErrorCode::INVALID.0) => "invalid",
        _ => "failed",
    };
    outcomes.iter().map(word).collect()
}

/// Checks that the puts of a new key are stored in order, and none after a failure.
pub fn check_delayed(broker: &Broker, key: &str) {
    let call = |requests| broker.gateway().publish_many("q".into(), requests).expect("the call succeeds");
    // More than one write takes.
    let requests: Vec<_> = (0..1100).map(|n| job(key, &format!("{key}-{n}"), "v")).collect();
    let mut with_conflict = requests.clone();
    with_conflict.insert(3, job(key, &format!("{key}-0"), "other content"));
    with_conflict.push(job(&format!("not {key}"), "", "v"));
    assert_eq!(words(&call(with_conflict)), [vec!["stored"; 3], vec!["invalid"], vec!["skipped"; 1097], vec!["stored"]].concat());
    let outcomes = call(requests);
    assert_eq!(words(&outcomes), [vec!["duplicate"; 3], vec!["stored"; 1097]].concat());
    assert!(outcomes.into_iter().map(|outcome| outcome.result.and_then(|result| result.handle)).is_sorted());
}

/// Checks the same for named puts, with this key and with it as their name.
pub fn check_named(broker: &Broker, key: &str) {
    let put = |key| TPublishRequest { ordered_by_key: None, ..job(key, "", "v") };
    let too_late = |key| TPublishRequest { delay_ms: Some(400 * 86_400_000), ..put(key) };
    let keep = |name| TNaming { keep_pending: Some(true), ..naming(name) };
    let (requests, namings, expected): (Vec<_>, Vec<_>, Vec<_>) = [
        (put(key), naming("a"), "stored"),
        (put(""), naming(key), "stored"),
        (put(key), naming("a"), "replaced"),
        (put(key), keep("a"), "duplicate"),
        (too_late(key), naming("b"), "invalid"),
        (put(key), naming("c"), "skipped"),
        (put(""), naming(key), "replaced"),
        (TPublishRequest { delay_ms: None, ..put("") }, naming(key), "invalid"),
        (put(""), naming(key), "skipped"),
        (put(""), TNaming { every_ms: Some(3_600_000), ..naming(&format!("hourly {key}")) }, "stored"),
    ]
    .into_iter()
    .collect();
    let call = |requests, namings| {
        words(&broker.gateway().publish_named_many("q".into(), requests, namings).expect("the call succeeds"))
    };
    assert_eq!(call(requests, namings), expected);
    assert_eq!(call(vec![put(key); 2], vec![naming("c"), naming("a")]), ["stored", "replaced"]);
}

/// Like [`job`], without the delay.
#[must_use]
pub fn job_now(key: &str, once: &str, value: &str) -> TPublishRequest {
    TPublishRequest { delay_ms: None, ..job(key, once, value) }
}

/// Undelayed jobs of one key are stored in order around duplicates, and none is stored after a failure.
pub fn check_idempotent(broker: &Broker, key: &str) {
    let call = |jobs: &[(u32, &str)]| {
        let requests = jobs.iter().map(|(once, value)| job_now(key, &format!("{key}-now-{once}"), value)).collect();
        broker.gateway().publish_many("q".into(), requests).unwrap()
    };
    assert_eq!(words(&call(&[(1, "v"), (2, "v"), (1, "v"), (3, "v")])), ["stored", "stored", "duplicate", "stored"]);
    let failed = call(&[(4, "v"), (1, "other"), (2, "v"), (5, "v"), (4, "v"), (6, "v")]);
    assert_eq!(words(&failed[..2]), ["stored", "invalid"]);
    assert!(failed[2..].iter().all(|outcome| outcome.error.as_ref().unwrap().reason == Some(TErrorReason::EARLIER_FAILED.0)));

    let outcomes = call(&(4..=1500).map(|once| (once, "v")).collect::<Vec<_>>());
    assert_eq!(words(&outcomes[1..]), ["stored"; 1496]);
    assert!(outcomes.into_iter().map(|outcome| outcome.result.unwrap().ids).is_sorted());
}
