//! Who can use the HTTP port.

use hqueue_tests::Broker;
use hqueue_tests::http::{Http, text};
use hqueue_tests::security::{Security, reload};
use serde_json::json;

use super::{MESSAGES, ONE_MESSAGE, start};

#[test]
fn other_sites_get_only_the_monitoring_routes() {
    let (broker, http) = start(1);
    for (header, detail) in
        [("Origin: https://other.example", "cross-origin"), ("Host: other.example", "Host"), ("Via: 1.1 p", "proxy")]
    {
        let http = http.header(header);
        http.send("POST", MESSAGES, ONE_MESSAGE).problem(403, detail);
        assert_eq!(["/", "/metrics", "/readyz"].map(|path| http.send("GET", path, "").status), [403, 200, 200]);
    }
    assert!(broker.scan("q", 0).is_empty());
    assert_eq!(broker.metrics().sum("hqueue_http_responses_total", &["4xx"]), 6.0);
    for path in ["/", "/app.js", "/app.css"] {
        let reply = http.send("GET", path, "");
        assert!(
            reply.status == 200 && reply.head.contains("default-src 'none'") && reply.head.contains("nosniff"),
            "{}",
            reply.head
        );
    }
}

#[test]
fn the_api_can_be_disabled() {
    let broker = Broker::with_flags(&["--http-api", "off"]);
    let http = Http::new(&broker);
    for path in ["/", "queues", "openapi.json"] {
        http.send("GET", path, "").problem(404, "--http-api");
    }
    assert_eq!(http.send("GET", "/metrics", "").status, 200);
}

#[test]
fn every_operation_needs_tls_and_a_token() {
    let security = Security::init();
    let broker = security.broker(&[]);
    let anonymous = Http::with_tls(&broker, &security.path("ca.pem"));
    let mut operations = 0;
    for (path, methods) in anonymous.get("openapi.json")["paths"].as_object().unwrap() {
        for method in methods.as_object().unwrap().keys() {
            let reply = anonymous.send(&method.to_uppercase(), &path.replace(['{', '}'], ""), "");
            assert!(reply.status == 401 && reply.head.contains("Bearer"), "{method} {path}: {reply:?}");
            operations += 1;
        }
    }
    assert!(operations > 30);
    let statuses = |http: &Http| ["/healthz", "/readyz", "/", "/metrics", "queues"].map(|path| http.send("GET", path, "").status);
    let admin = format!("Authorization: Bearer {}", security.token("admin"));
    assert_eq!(statuses(&anonymous.header(&admin)), [200; 5]);
    assert_eq!(statuses(&anonymous), [200, 200, 200, 401, 401]);
    assert_eq!(statuses(&Http::new(&broker).header(&admin)), [200, 200, 403, 403, 403]);
    let upgrading = security.broker(&["--allow-plaintext"]);
    assert_eq!(statuses(&Http::new(&upgrading)), [200, 200, 403, 200, 403]);
}

#[test]
fn a_token_has_its_grants_until_it_is_revoked() {
    let security = Security::init();
    let roles = [
        ("viewer", "monitor:*", [403, 403, 403, 200, 200, 403]),
        ("writer", "produce:q", [200, 403, 403, 403, 403, 403]),
        ("reader", "consume:q", [403, 200, 200, 200, 403, 403]),
        ("other", "admin:other", [403; 6]),
    ];
    roles.iter().for_each(|(name, grant, _)| drop(security.add(name, &[grant])));
    let broker = security.broker(&[]);
    let login = |name| {
        Http::with_tls(&broker, &security.path("ca.pem")).header(&format!("Authorization: Bearer {}", security.token(name)))
    };
    login("admin").post("queues", json!({"name": "q", "partitions": 1, "ttl_seconds": 60}));
    login("admin").post("queues/q/subscribers", json!({"name": "s"}));
    let requests = [
        ("POST", MESSAGES, ONE_MESSAGE),
        ("GET", MESSAGES, ""),
        ("GET", "queues/q/subscribers/s/dead-letters", ""),
        ("GET", "queues/q/subscribers/s", ""),
        ("GET", "/metrics", ""),
        ("POST", "queues/q/truncate", ""),
    ];
    for (name, grant, expected) in roles {
        let http = login(name);
        assert_eq!(http.get("session")["grants"], json!([grant]));
        assert_eq!(requests.map(|(method, path, body)| http.send(method, path, body).status), expected, "{grant}");
    }
    let handle = login("admin").post("queues/q/raw?topic=t&delay=1h", "v")["handle"].take();
    let delayed = format!("queues/q/delayed/{}", handle.as_str().unwrap());
    let reads = ["history", "usage", "queues/q/history", "queues/q/lag", &delayed, "queues/q/subscribers/s/messages"];
    for (name, expected) in
        [("viewer", [200, 200, 200, 200, 403, 403]), ("reader", [403, 403, 200, 200, 200, 200]), ("writer", [403; 6])]
    {
        assert_eq!(reads.map(|path| login(name).send("GET", path, "").status), expected, "{name}");
    }
    login("reader").send("POST", "queues/q/raw?topic=t", "v").problem(403, "produce");
    let other = login("other");
    assert_eq!(other.get("overview")["queues"], json!([]));
    security.auth("remove", &["other"]).text();
    reload(&broker);
    other.send("GET", "session", "").problem(401, "token");
}

#[test]
fn the_grant_that_changes_a_job_depends_on_its_state() {
    let security = Security::init();
    let roles = [("viewer", "monitor:q"), ("writer", "produce:q"), ("worker", "consume:q:s"), ("neighbour", "consume:q:other")];
    roles.iter().for_each(|(name, grant)| drop(security.add(name, &[grant])));
    let broker = security.broker(&[]);
    let login = |name| {
        Http::with_tls(&broker, &security.path("ca.pem")).header(&format!("Authorization: Bearer {}", security.token(name)))
    };
    let admin = login("admin");
    admin.post("queues", json!({"name": "q", "partitions": 1, "ttl_seconds": 7200}));
    for name in ["s", "tasks"] {
        admin.post("queues/q/subscribers", json!({"name": name}));
    }
    let put = |query: &str| text(&admin.post(&format!("queues/q/raw?topic=t{query}"), "v")["job_ids"][0]).to_owned();
    let queued = put("");
    let scheduled = put("&delay=1h");
    let selector = r#"{"task": "t"}"#;
    for (method, path, body, expected) in [
        ("GET", "subscribers/s/job-list?state=queued", "", [200, 403, 200, 200]),
        ("GET", "subscribers/s/job-list?state=queued&key=k", "", [403, 403, 200, 200]),
        ("POST", "subscribers/s/cancel-jobs?dry_run=true", selector, [403; 4]),
        ("POST", "subscribers/s/retry-jobs?dry_run=true", selector, [403; 4]),
        ("POST", &format!("jobs/{queued}/retry?subscriber=s"), "", [403; 4]),
        ("POST", &format!("jobs/{queued}/cancel?subscriber=s"), "", [403, 403, 200, 403]),
        ("POST", &format!("jobs/{scheduled}/cancel"), "", [403, 200, 403, 403]),
    ] {
        let path = format!("queues/q/{path}");
        assert_eq!(roles.map(|(name, _)| login(name).send(method, &path, body).status), expected, "{path}");
        admin.send(method, &path, body).ok();
    }
}
