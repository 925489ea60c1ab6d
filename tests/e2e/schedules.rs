//! Named puts and schedules on a standalone broker.

use std::fs;
use std::time::Duration;

use hqueue::{HQueue, IfPending, NewMessage, PublishOptions, Target};
use hqueue_protocol::generated::{TErrorCode, THQueueServiceSyncClient, TNaming, TPublishRequest};
use hqueue_tests::http::{Http, text};
use hqueue_tests::message::to_put;
use hqueue_tests::schedules::{pending, put_named};
use hqueue_tests::security::Security;
use hqueue_tests::{Broker, PATIENCE, refusal, wait};
use serde_json::json;

const DEFINITION: &str = r#"[queues.q]
partitions = 3

[[queues.q.schedules]]
name = "nightly"
cron = "0  3 * * *"
time_zone = "europe/berlin"
topic = "report"
headers = { region = "eu" }

[[queues.q.schedules]]
name = "nightly"
key = [255]
every = "1h"
topic = "sync"
value = [0, 255]
"#;

fn broker() -> Broker {
    let broker = Broker::start();
    broker.create("q", 3);
    broker
}

#[test]
fn rules_are_compared_regardless_of_their_spelling() {
    let broker = broker();
    let compare = |cron: &str, zone: &str, every_ms| {
        broker.gateway().compare_schedule("q".into(), "n".into(), "k".into(), cron.into(), zone.into(), every_ms).unwrap()
    };
    let store = |rule: &[&str]| {
        broker.run(&[&["put", "q", "--topic", "t", "--name", "n", "--key", "k", "v"], rule].concat()).text();
    };
    assert_eq!(compare("@daily", "", 0), "");

    store(&["--cron", "*/15 3 * * MON", "--time-zone", "Europe/Berlin"]);
    assert_eq!(compare("0/15  3 * * mon", "europe/berlin", 0), "");
    for (cron, zone, every_ms) in [("*/15 3 * * MON", "", 0), ("*/15 4 * * MON", "Europe/Berlin", 0), ("", "", 1000)] {
        assert_eq!(compare(cron, zone, every_ms), "*/15 3 * * MON Europe/Berlin");
    }

    store(&["--every", "1h"]);
    assert_eq!([compare("", "", 3_600_000), compare("", "", 1000), compare("@hourly", "", 0)], ["", "every 1h", "every 1h"]);

    store(&["--delay", "1h"]);
    assert_eq!(compare("", "", 3_600_000), "only once");
}

#[test]
fn a_name_is_replaced_found_and_cancelled_over_http() {
    let broker = broker();
    let http = Http::new(&broker);
    let message = json!({"topic": "t", "value": "v", "headers": {"hq-key": "a&b"}});
    let first = http.post("queues/q/messages", json!({"name": "n", "delay": "1h", "messages": [message]}));
    let kept = http.post("queues/q/raw?topic=t&key=a%26b&name=n&every=1m&if_pending=keep", "v");
    assert_eq!([&first["replaced"], &kept["duplicate"], &kept["handle"]], [&json!(false), &json!(true), &first["handle"]]);
    assert_eq!(http.get("queues/q/delayed?schedules=true")["delayed"], json!([]));
    assert_eq!(http.post("queues/q/raw?topic=t&key=a%26b&name=n&every=90s", "v")["replaced"], true);
    let listed = http.get("queues/q/delayed?schedules=true")["delayed"].clone();
    assert_eq!([&listed[0]["name"], &listed[0]["key"], &listed[0]["every"]], ["n", "a&b", "90s"]);
    assert_eq!(http.get("queues/q/delayed?name=n&key=a%26b")["delayed"], listed);

    for (fields, detail) in [
        ("every=1m", "need a `name`"),
        ("name=n", "needs a delay"),
        ("name=&delay=1h", "0 bytes"),
        ("name=n&delay=1h&cron=", "empty"),
        ("name=n&delay=1h&every=0s", "from 1s"),
        ("name=n&delay=1h&if_pending=both", "replace or keep"),
        ("name=n&cron=0+0+30+2+*", "no future time"),
        ("name=n&cron=0+0+*+*+*&time_zone=Mars", "unknown time zone"),
        ("name=n&every=1m&delay=400d", "at most a year"),
    ] {
        http.send("POST", &format!("queues/q/raw?topic=t&key=a%26b&{fields}"), "v").problem(400, detail);
    }
    assert_eq!(http.get("queues/q/delayed")["delayed"], listed);
    http.send("DELETE", "queues/q/delayed", "").problem(400, "name");
    http.send("DELETE", "queues/q/delayed?name=n", "").problem(404, "no pending put");
    http.send("DELETE", "queues/q/delayed?name=n&key_base64=YSZi", "");
    http.send("GET", "queues/q/delayed?name=n&key=a%26b", "").problem(404, "no pending put");
}

#[test]
fn an_occurrence_has_its_name_and_time_but_not_the_trace_of_the_declaration() {
    let broker = broker();
    let trace = "traceparent=00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let put = put_named(&broker, "k", &["--every=1d", "--delay=0s", "--header", trace]);
    let partition = put["partition"].as_i64().unwrap().try_into().unwrap();
    wait("it is released", PATIENCE, || !broker.scan("q", partition).is_empty());
    let headers = broker.scan("q", partition).remove(0).headers;
    assert_eq!(headers.keys().collect::<Vec<_>>(), ["hq-delayed", "hq-due", "hq-key", "hq-name"]);
    assert_eq!((&headers["hq-due"][..19], headers["hq-due"].len()), (&put["deliver_at"].as_str().unwrap().as_bytes()[..19], 24));
    assert!(broker.run(&["delayed", "list", "q"]).text().ends_with("\tt\tn\tk\tevery 1d\n"));
    broker.run(&["truncate_queue", "q"]).refused(2, &["and its schedule"]);
    broker.run(&["truncate_queue", "q", "--yes"]).text();
    assert_eq!(put_named(&broker, "k", &["--every=1d"])["replaced"], false);
}

#[test]
fn the_last_run_is_known_after_a_crash_and_a_new_declaration() {
    let mut broker = broker();
    put_named(&broker, "later", &["--every=2d"]);
    let first = put_named(&broker, "k", &["--every=1d", "--delay=0s"]);
    let listed = |broker: &Broker| Http::new(broker).get("queues/q/delayed?schedules=true")["delayed"].clone();
    wait("it has run", PATIENCE, || listed(&broker)[0]["last_job_id"] == first["handle"]);
    let ran_at = listed(&broker)[0]["last_run_at"].clone();
    broker.kill();
    broker.restart();
    put_named(&broker, "k", &["--every=1d"]);

    let schedules = listed(&broker);
    assert_eq!([&schedules[0]["last_job_id"], &schedules[0]["last_run_at"]], [&first["handle"], &ran_at]);
    assert_eq!([schedules[1].get("last_job_id"), schedules[1].get("last_run_at")], [None, None]);
    assert_eq!(json!(pending(&broker, &["--schedules"])), schedules);
    let job = text(&first["handle"]);
    assert_eq!(Http::new(&broker).get(&format!("queues/q/jobs/{job}"))["state"], "queued");
    let table = broker.run(&["delayed", "list", "q", "--last-run"]).text().to_owned();
    assert!(table.contains(&format!("every 1d\t{}\t{job}\n", text(&ran_at))) && table.ends_with("every 2d\t-\t-\n"), "{table}");
}

#[test]
fn a_stock_client_cannot_choose_the_partition_of_a_name() {
    let broker = broker();
    let request =
        TPublishRequest { messages: Some(vec![to_put("t", "v")]), delay_ms: Some(60_000), ..TPublishRequest::default() };
    let naming = TNaming { name: Some("n".to_owned()), partitions: Some(3), ..TNaming::default() };
    let mut gateway = broker.gateway();
    assert_eq!(refusal(gateway.publish_named("q".into(), request.clone(), naming.clone())).code, TErrorCode::INVALID);
    gateway.publish_named("q".into(), TPublishRequest { partition_i_d: None, ..request }, naming).unwrap();
    assert_eq!([0, 1].map(|_| gateway.cancel_named("q".into(), "n".to_owned(), Vec::new()).unwrap()), [true, false]);
}

#[tokio::test]
async fn the_rust_sdk_names_cancels_and_explains() {
    let broker = broker();
    broker.run(&["add_subscriber", "q", "s"]).text();
    let client = HQueue::connect(&broker.url()).await.unwrap();
    let queue = client.queue("q").unwrap();
    let put =
        async |options: PublishOptions| queue.publish(Target::Key("k".into()), &[NewMessage::new("t", "v")], &options).await;
    let named = PublishOptions::new().name("n");
    let delayed = named.clone().delay(Duration::from_secs(60));
    assert!(!put(delayed.clone()).await.unwrap().replaced);
    assert!(put(named.cron("0 9 * * MON").time_zone("Asia/Tokyo")).await.unwrap().replaced);
    assert!(put(delayed.clone().if_pending(IfPending::Keep)).await.unwrap().duplicate);
    put(PublishOptions::new().every(Duration::from_secs(60))).await.unwrap_err();
    let found = queue.find_named("n", Some(b"k")).await.unwrap().unwrap();
    assert_eq!(found.time_zone.as_deref(), Some("Asia/Tokyo"));
    assert_eq!(client.admin().list_schedules("q", None, 9).await.unwrap(), [found]);
    assert!(!queue.cancel_named("n", None).await.unwrap() && queue.cancel_named("n", Some(b"k")).await.unwrap());

    let handle = put(delayed).await.unwrap().handle.unwrap();
    client.queue("missing").unwrap().cancel(&handle).await.unwrap_err();
    assert!(queue.cancel(&handle).await.unwrap() && !queue.cancel(&handle).await.unwrap());
    let placed = queue.put("t", "v").await.unwrap();
    assert_eq!(queue.explain(placed.partition, placed.id).await.unwrap().subscriptions.len(), 1);
}

#[test]
fn a_monitor_sees_schedules_without_their_names_keys_and_messages() {
    let security = Security::init();
    security.add("root", &["admin:*"]);
    security.add("watcher", &["monitor:q"]);
    let broker = security.broker(&[]);
    security.run(&broker, "root", &["create", "q", "--partitions=1", "--ttl=1d"]).text();
    assert_eq!(security.run(&broker, "watcher", &["definitions"]).err, "");
    security.run(&broker, "root", &["put", "q", "--topic=t", "--name=secret", "--key=secret", "--every=1h", "secret"]).text();
    for command in [&["delayed", "list", "q"][..], &["delayed", "list", "q", "--schedules"], &["definitions"]] {
        assert!(security.run(&broker, "root", command).text().contains("secret"), "{command:?}");
        let shown = security.run(&broker, "watcher", command);
        assert!(shown.text().contains("every 1h") || shown.err.contains("left out"), "{shown}");
        assert!(!shown.text().contains("secret"), "{shown}");
    }
}

#[test]
fn definitions_carry_schedules_to_another_broker() {
    let [broker, other] = [Broker::start(), Broker::start()];
    let apply =
        |broker: &Broker, text: &str, flags: &[&str]| broker.run_with(&[&["apply", "-"], flags].concat(), text.as_bytes());
    for (wrong, right, fault) in [
        ("europe/berlin", "Mars", "unknown time zone"),
        ("key = [255]\n", "", "defined twice"),
        ("topic = \"sync\"", "topik = \"sync\"", "the nearest is topic"),
    ] {
        apply(&broker, &DEFINITION.replace(wrong, right), &[]).refused(2, &[fault]);
    }
    assert_eq!(broker.run(&["list", "--format=json"]).text().matches("\"q\"").count(), 0);
    assert!(apply(&broker, DEFINITION, &[]).text().contains("create schedule q/nightly\n  cron = \"0 3 * * *\""));
    assert_eq!(apply(&broker, DEFINITION, &[]).text(), "no changes\n");
    let due_times = || pending(&broker, &[]).iter().map(|put| put["deliver_at"].clone()).collect::<Vec<_>>();
    let before = due_times();
    let changed = DEFINITION.replace("headers = { region = \"eu\" }", "");
    assert!(apply(&broker, &changed, &[]).text().starts_with("change schedule q/nightly\n  headers: "));
    assert_eq!(due_times(), before);

    // So many that the command sends them in parts.
    let http = Http::new(&broker);
    let request = |key: u32| json!({"key": key, "name": "n", "every": "1d", "messages": [{"topic": "t", "value": "v"}]});
    http.post("queues/q/batch", json!({"requests": (0..150).map(request).collect::<Vec<_>>()}));
    assert_eq!(apply(&broker, &changed, &["--dry-run", "--format=json"]).json()["kept"].as_array().unwrap().len(), 150);
    let definition = http.get("queues/q/definition?schedules=true");
    assert_eq!(http.post("queues/q/definition", &definition)["changes"], json!([]));
    let large = ["put", "q", "--topic=t", "--name=large", "--every=1d", "--whole", "-"];
    broker.run_with(&large, &vec![b'x'; 1_100_000]).text();
    broker.run(&["disable", "q"]).text();
    let exported = broker.run(&["definitions"]);
    apply(&other, exported.text(), &[]).text();
    assert_eq!(other.run(&["definitions"]).text(), exported.text());
    assert_eq!(other.status("q").schedules, Some(153));
}

#[test]
fn a_queue_that_is_adopted_from_a_backup_finds_its_names_under_every_count() {
    let broker = broker();
    let keys = ["a", "b", "c", "d", "e", "f", "g", "h"];
    keys[..4].iter().for_each(|key| drop(put_named(&broker, key, &["--every=1d"])));
    broker.run(&["alter", "q", "--partitions=5", "--yes"]).text();
    keys[4..].iter().for_each(|key| drop(put_named(&broker, key, &["--every=1d"])));
    let dir = tempfile::tempdir().unwrap();
    let copy = dir.path().join("copy");
    broker.run(&["backup", copy.to_str().unwrap()]).text();
    assert_eq!(fs::read_to_string(copy.join("format")).unwrap(), "09\n");

    let mut other = Broker::start();
    fs::rename(copy.join("queues/q"), other.data().join("queues/q")).unwrap();
    other.run(&["create", "q", "--partitions=7", "--ttl=1d", "--adopt"]).text();
    assert_eq!(pending(&other, &[]), pending(&broker, &[]));
    other.stop();
    other.restart();
    for key in keys {
        assert_eq!(put_named(&other, key, &["--every=1d"])["replaced"], true, "{key}");
    }
}

#[test]
fn a_doubtful_expression_gets_a_warning_in_every_interface() {
    let mut broker = broker();
    let put = broker.run(&["put", "q", "--topic=t", "--name=n", "--cron=0 9 */2 * sat", "v"]);
    let applied = broker.run_with(&["apply", "-"], DEFINITION.replace("0  3 * * *", "0 9 */2 * sat").as_bytes());
    for done in [put, applied] {
        done.text();
        assert!(done.err.contains("warning"), "{}", done.err);
        assert_eq!(done.err.matches("0 9 */2 * +SAT").count(), 1, "{}", done.err);
    }
    let definition = json!({"schedules": [{"name": "n", "topic": "t", "cron": "0 9 */3 * MON"}]});
    let result = Http::new(&broker).post("queues/q/definition", &definition);
    assert!(result["notices"][0].as_str().unwrap().contains("0 9 */3 * +MON"), "{result}");
    broker.stop();
    assert_eq!(broker.log().matches("schedule_doubtful").count(), 2);
}

#[test]
fn a_step_beyond_its_field_is_refused_in_every_interface() {
    let broker = broker();
    broker.run(&["put", "q", "--topic=t", "--name=n", "--cron=0 0 */90 * *", "v"]).refused(1, &["--every 90d"]);
    Http::new(&broker).send("POST", "queues/q/raw?topic=t&name=n&cron=*/90+*+*+*+*", "v").problem(400, "--every 90m");
    broker.run_with(&["apply", "-"], DEFINITION.replace("0  3 * * *", "0 3 * * */14").as_bytes()).refused(2, &["--every 14d"]);
    assert_eq!(pending(&broker, &[]).len(), 0);
}

#[test]
fn a_definition_has_the_size_limit_of_a_put() {
    let broker = Broker::with_flags(&["--max-message-bytes=1024"]);
    let apply = |old: &str, bytes: usize| {
        broker.run_with(&["apply", "-"], DEFINITION.replace(old, &format!("'{}'", "v".repeat(bytes))).as_bytes())
    };
    apply("[0, 255]", 1025).refused(2, &["1025 bytes is too large"]);
    apply("\"eu\"", 6 << 20).refused(2, &["including headers"]);
    assert!(!broker.run(&["list", "--format=json"]).text().contains("\"q\""));
    apply("[0, 255]", 1024).text();
}
