//! Jobs against secured brokers.

use hqueue_tests::security::Security;

use crate::program::Program;

#[test]
fn a_copy_reads_with_a_token_and_writes_with_a_certificate() {
    let security = Security::init();
    security.add("reader", &["consume:q"]);
    security.add("writer", &["produce:to"]);
    let [certificate, key] = security.certificate("writer", "client");
    let broker = security.broker(&[]);
    let admin = security.client(&broker, "admin");
    admin.create("q", 1);
    admin.create("to", 1);
    admin.put("q", 0, "copied").unwrap();
    let settings = [
        format!("hqueue.tls.ca={}", security.path("ca.pem")),
        format!("hqueue.input.token.file={}", security.path("reader.token")),
        format!("hqueue.output.tls.cert={certificate}"),
        format!("hqueue.output.tls.key={key}"),
    ];
    Program::job(&broker.address(), &settings.each_ref().map(String::as_str), &["copy", "q", "to"]).end().succeeded();
    assert!(security.run(&broker, "admin", &["scan", "to"]).text().contains("copied"));
}

#[test]
fn wrong_tls_settings_fail_the_job_at_once() {
    let security = Security::init();
    let broker = security.broker(&[]);
    for (host, setting, cause) in [
        ("127.0.0.1", "hqueue.tls=false".to_owned(), "requires TLS"),
        ("127.0.0.1", "hqueue.tls=true".to_owned(), "is not trusted"),
        ("localhost", format!("hqueue.tls.ca={}", security.path("ca.pem")), "matching localhost"),
        ("127.0.0.1", format!("hqueue.token.file={}", security.path("admin.token")), "never sent in plaintext"),
    ] {
        let done = Program::job(&format!("{host}:{}", broker.port()), &[&setting], &["wordcount", "q", "{}/out"]).end();
        assert!(!done.is_good && done.lines_of("refused").iter().any(|line| line.contains(cause)), "{cause}: {done:?}");
    }
}
