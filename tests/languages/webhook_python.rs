//! The official `standardwebhooks` and `svix` packages verify our requests, over HTTPS.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use hqueue_tests::security::Security;
use hqueue_tests::webhook::secret;
use hqueue_tests::{Broker, PATIENCE, Setup, run, wait};

/// `webhook/receiver.py`, which knows `secret(1)`.
struct Verifier {
    process: Child,
    url: String,
}

impl Verifier {
    fn start(issuer: &Security) -> Self {
        let mut command = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/languages/webhook/run"));
        command.arg(secret(1)).args(issuer.certificate("receiver", "subscriber"));
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let port = BufReader::new(process.stdout.take().unwrap()).lines().next().expect("the receiver starts").unwrap();
        Self { process, url: format!("https://127.0.0.1:{port}/") }
    }
}

impl Drop for Verifier {
    fn drop(&mut self) {
        // Closes its standard input first.
        let _ = self.process.wait();
    }
}

#[test]
fn the_official_library_verifies_requests_to_trusted_receivers() {
    let issuers = [Security::init(), Security::init(), Security::init()];
    let [configured, system, unknown] = issuers.each_ref().map(Verifier::start);
    let (security, before) = (&issuers[0], Some(format!("export SSL_CERT_FILE='{}'", issuers[1].path("ca.pem"))));
    let mut broker = Broker::prepared(Setup { flags: security.flags(&[]), before, ..Setup::default() });
    security.start(&mut broker);
    let hqueue = |line: &str, input: &[u8]| run(security.words(&broker, "admin", &line.split(' ').collect::<Vec<_>>()), input);
    hqueue("create q --partitions 1 --ttl 1h", b"").text();
    for value in ["Zoë\r\n".into(), (0..=255).collect(), vec![b'x'; 500_000]] {
        hqueue("put q --topic t --whole -", &value).text();
    }
    let svix = format!("{}svix", configured.url);
    let rotating = format!("{}\n{}", secret(2), secret(1));
    for (url, option, secrets, error) in [
        (&configured.url, "--webhook-format raw", secret(1), None),
        (&configured.url, "--webhook-format json", secret(1), None),
        (&system.url, "--webhook-format raw", rotating.clone(), None),
        (&configured.url, "--webhook-format raw", secret(2), Some("401")),
        (&unknown.url, "--webhook-format raw", secret(1), Some("certificate")),
        (&svix, "--signature-prefix svix-", rotating, None),
        (&svix, "--signature-prefix svix-", secret(2), Some("401")),
        (&svix, "--signature-prefix other-", secret(1), Some("401")),
    ] {
        let add = format!("add_subscriber q s --from earliest --secret-file - {option} --address {url}");
        hqueue(&add, secrets.as_bytes()).text();
        wait(&add, PATIENCE, || {
            let status = hqueue("status q --format json", b"").json()["subscriptions"][0].take();
            match error {
                Some(cause) => status["lag_messages"] == 3 && status["last_error"].to_string().contains(cause),
                None => status["lag_messages"] == 0 && status["last_error"].is_null(),
            }
        });
        hqueue("delete_subscriber q s --yes", b"").text();
    }
    assert!(!broker.log().contains("whsec_"), "the audit log has no secrets");
}
