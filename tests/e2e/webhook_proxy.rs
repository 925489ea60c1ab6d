//! Webhooks through a real proxy, and what of their URLs reaches the log.

use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use hqueue_protocol::tls::{ClientAuth, Identity, TlsAcceptor};
use hqueue_tests::http::Http;
use hqueue_tests::letters::letters;
use hqueue_tests::security::Security;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, PATIENCE, Setup, free_port, run, wait};
use serde_json::Value;
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};

const OPTIONS: [(&str, &str); 5] =
    [("notify", "ops"), ("notify-after", "1s"), ("retry-min", "20ms"), ("retry-max", "100ms"), ("max-attempts", "1")];

/// It has the user `hq`, and like Squid allows `CONNECT` only to listed ports. The shell ends it when its standard input ends.
struct Tinyproxy {
    keeper: Child,
    folder: TempDir,
}

impl Tinyproxy {
    fn start(port: u16, password: &str, allowed: &[u16]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let config = folder.path().join("config");
        let allowed: Vec<_> = allowed.iter().map(|port| format!("ConnectPort {port}\n")).collect();
        let common = format!("Port {port}\nListen 127.0.0.1\nTimeout 600\nMaxClients 100\nBasicAuth hq {password}\n");
        let log = format!("LogLevel Connect\nLogFile \"{}\"\n", folder.path().join("log").display());
        std::fs::write(&config, common + &log + &allowed.concat()).unwrap();
        let mut keeper = Command::new("sh");
        keeper.args(["-c", r#"tinyproxy -d -c "$1" & read -r _; kill -9 $!; wait"#, "sh"]).arg(config);
        let proxy = Self { keeper: keeper.stdin(Stdio::piped()).spawn().unwrap(), folder };
        wait("Tinyproxy listens", PATIENCE, || TcpStream::connect(("127.0.0.1", port)).is_ok());
        proxy
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("log")).unwrap()
    }
}

impl Drop for Tinyproxy {
    fn drop(&mut self) {
        let _ = self.keeper.wait();
    }
}

fn port_of(receiver: &Receiver) -> u16 {
    receiver.url().trim_start_matches("http://127.0.0.1:").trim_end_matches("/hook").parse().unwrap()
}

/// Serves a receiver over TLS with a certificate for `localhost` alone, as long as the runtime exists. Returns the port.
fn serve_tls(issuer: &Security, receiver: &Receiver) -> (Runtime, u16) {
    let issued = issuer.auth("cert", &["receiver", "--kind", "subscriber", "--host", "localhost"]);
    let files: Vec<_> = issued.text().lines().collect();
    let acceptor = TlsAcceptor::new(&Identity::from_files(files[0], files[1]).unwrap(), ClientAuth::None).unwrap();
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let listener = runtime.block_on(tokio::net::TcpListener::bind(("127.0.0.1", free_port()))).unwrap();
    let (port, backend) = (listener.local_addr().unwrap().port(), port_of(receiver));
    runtime.spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let acceptor = acceptor.clone();
            tokio::spawn(async move {
                let mut client = acceptor.accept(socket).await?;
                let mut server = tokio::net::TcpStream::connect(("127.0.0.1", backend)).await?;
                tokio::io::copy_bidirectional(&mut client, &mut server).await
            });
        }
    });
    (runtime, port)
}

fn start(flags: &[&str], variables: &str) -> Broker {
    let flags = flags.iter().map(ToString::to_string).collect();
    let broker = Broker::with(Setup { flags, before: Some(format!("export {variables}")), ..Setup::default() });
    broker.create("q", 1);
    broker.create("ops", 1);
    broker
}

fn wait_for_error(broker: &Broker, subscriber: &str, words: &str) {
    wait(words, PATIENCE, || {
        let status = broker.run(&["status", "q", "--format", "json"]).json();
        let mut all = status["subscriptions"].as_array().unwrap().iter();
        all.any(|row| row["name"] == subscriber && row["last_error"].to_string().contains(words))
    });
}

fn problems(broker: &Broker) -> Vec<String> {
    let status = broker.run(&["status", "q", "--format", "json"]).json();
    status["problems"].as_array().into_iter().flatten().map(Value::to_string).collect()
}

/// The keys of the events.
fn announced(broker: &Broker) -> Vec<String> {
    broker.scan("ops", 0).iter().map(|event| String::from_utf8_lossy(&event.headers["hq-key"]).into_owned()).collect()
}

#[test]
#[ignore = "needs Tinyproxy"]
fn the_proxy_gets_the_checked_address_and_tls_is_verified_for_the_name() {
    let (issuer, receiver, port) = (Security::init(), Receiver::start(|_, _| status("204")), free_port());
    let (_runtime, tls_port) = serve_tls(&issuer, &receiver);
    let proxy = Tinyproxy::start(port, "hunter2", &[tls_port]);
    let config = issuer.path("broker.toml");
    std::fs::write(&config, format!("webhook-proxy = 'http://127.0.0.1:{port}'\nwebhook-proxy-auth-file = 'login'\n")).unwrap();
    std::fs::write(issuer.path("login"), "hq:hunter2\n").unwrap();
    let broker = start(&["--config", &config], &format!("SSL_CERT_FILE='{}'", issuer.path("ca.pem")));
    broker.subscribe("q", "named", &format!("https://localhost:{tls_port}/hook"), &OPTIONS);
    broker.subscribe("q", "unnamed", &format!("https://127.0.0.1:{tls_port}/hook"), &OPTIONS);
    broker.put("q", 0, &["a", "b"]);
    broker.wait_for_no_lag("q", "named");
    wait_for_error(&broker, "unnamed", "not valid for host 127.0.0.1");
    assert_eq!(receiver.bodies(), ["a", "b"]);
    let headers = &receiver.requests()[0].headers;
    assert_eq!((&headers["host"], headers.get("proxy-authorization")), (&format!("localhost:{tls_port}"), None));
    assert!(proxy.log().contains(&format!("CONNECT 127.0.0.1:{tls_port} ")) && !proxy.log().contains("CONNECT localhost"));
}

#[test]
#[ignore = "needs Tinyproxy"]
fn a_proxy_that_is_down_or_refuses_the_credentials_is_the_brokers_problem() {
    let (receiver, port) = (Receiver::start(|_, _| status("204")), free_port());
    let variables = format!("HQUEUE_WEBHOOK_PROXY=http://127.0.0.1:{port} HQUEUE_WEBHOOK_PROXY_AUTH=hq:hunter2 HQUEUE_LOG=debug");
    let broker = start(&[], &variables);
    broker.subscribe("q", "s", &receiver.url(), &OPTIONS);
    broker.put("q", 0, &["a"]);
    // A subscriber without a webhook does not use the proxy. Its outage shows that the earlier one would have been due.
    let outlast = |clock: &str, words: &str| {
        wait(words, PATIENCE, || problems(&broker).iter().any(|problem| problem.contains(words)));
        broker.create(clock, 1);
        broker.subscribe(clock, "s", &format!("127.0.0.1:{}", free_port()), &OPTIONS);
        broker.put(clock, 0, &["tick"]);
        wait("the other outage is announced", PATIENCE, || announced(&broker).contains(&format!("{clock}/s")));
        broker.run(&["delete_subscriber", clock, "s", "--yes"]).text();
        assert_eq!(problems(&broker).len(), 1, "{:?}", problems(&broker));
    };
    outlast("first", &format!("http://127.0.0.1:{port} is unreachable"));
    let refusing = Tinyproxy::start(port, "other", &[port_of(&receiver)]);
    outlast("second", "refuses the credentials");
    let answer = Http::new(&broker).post("queues/q/subscribers/s/test", r#"{"topic": "t", "value": "test"}"#);
    assert!(answer["error"].to_string().contains("proxy refuses the credentials"), "{answer}");
    assert!(receiver.requests().is_empty());
    drop(refusing);
    let _proxy = Tinyproxy::start(port, "hunter2", &[port_of(&receiver)]);
    broker.wait_for_no_lag("q", "s");
    assert_eq!((receiver.requests()[0].headers["hq-attempt"].as_str(), letters(&broker, "q", "s").len()), ("1", 0));
    wait("the problem ends", PATIENCE, || problems(&broker).is_empty());
    assert_eq!(announced(&broker), ["first/s", "second/s"]);
    assert!(!broker.log().contains("hunter2") && !broker.log().contains("aHE6aHVudGVyMg"));
}

#[test]
#[ignore = "needs Tinyproxy"]
fn a_destination_that_the_proxy_denies_or_cannot_reach_has_an_outage() {
    let (receiver, port, closed) = (Receiver::start(|_, _| status("204")), free_port(), free_port());
    let _proxy = Tinyproxy::start(port, "hunter2", &[closed]);
    let broker = start(&["--webhook-proxy", &format!("http://127.0.0.1:{port}")], "HQUEUE_WEBHOOK_PROXY_AUTH=hq:hunter2");
    broker.subscribe("q", "denied", &receiver.url(), &OPTIONS);
    broker.subscribe("q", "closed", &format!("http://127.0.0.1:{closed}/"), &OPTIONS);
    broker.put("q", 0, &["a"]);
    wait_for_error(&broker, "denied", &format!("may not allow CONNECT to port {}", port_of(&receiver)));
    wait_for_error(&broker, "closed", "cannot reach this destination");
    wait("both outages are announced", PATIENCE, || announced(&broker).len() == 2);
    assert!(!problems(&broker).concat().contains("--webhook-proxy") && receiver.requests().is_empty());
}

#[test]
fn the_usual_proxy_variables_are_not_read() {
    let (receiver, nobody) = (Receiver::start(|_, _| status("204")), format!("http://127.0.0.1:{}", free_port()));
    let broker = start(&[], &format!("HTTPS_PROXY={nobody} HTTP_PROXY={nobody} http_proxy={nobody} ALL_PROXY={nobody}"));
    broker.subscribe("q", "s", &receiver.url(), &[]);
    broker.put("q", 0, &["a"]);
    assert_eq!(receiver.wait_for(1)[0].body, "a");
}

#[test]
fn a_password_in_the_proxy_url_is_refused_and_not_repeated() {
    let done = run(["standalone", "--check", "--webhook-proxy", "http://hq:hunter2@127.0.0.1:1"], b"");
    done.refused(2, &["--webhook-proxy-auth-file"]);
    assert!(!done.err.contains("hunter2"));
}

#[test]
fn a_token_in_the_path_is_neither_in_the_status_nor_in_the_log() {
    for format in ["text", "json"] {
        let receiver = Receiver::start(|_, _| status("500"));
        let broker = start(&[], &format!("HQUEUE_LOG=debug HQUEUE_LOG_FORMAT={format}"));
        broker.subscribe("q", "s", &format!("{}/t0ken-0123456789", receiver.url()), &OPTIONS);
        broker.put("q", 0, &["a"]);
        wait_for_error(&broker, "s", "/hook/*** answered 500");
        wait("the failure is logged", PATIENCE, || broker.log().contains("/*** answered 500"));
        let log = broker.log();
        assert!(!log.contains("t0ken"));
        for line in log.lines().filter(|line| line.starts_with('{')) {
            serde_json::from_str::<Value>(line).unwrap();
        }
    }
}
