//! Directories that are written as `hqueue auth` does and read as a broker does.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use hqueue_protocol::tls::Certificate;
use tempfile::TempDir;

use crate::CertificateKind::{Broker, Client, Subscriber};
use crate::{CertificateKind, CertificateRequest, Digest, Directory, Host, Name, Security, Token};

const YEAR: Duration = Duration::from_secs(365 * 86_400);

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

fn hosts() -> Vec<Host> {
    ["*.mq.example", "[::1]"].map(|host| host.parse().unwrap()).to_vec()
}

fn init() -> (TempDir, Token) {
    let dir = tempfile::tempdir().unwrap();
    let token = Directory::init(dir.path(), hosts(), YEAR).unwrap();
    (dir, token)
}

fn issue(dir: &Path, who: &str, kind: CertificateKind) -> (Certificate, Vec<PathBuf>) {
    let request = CertificateRequest::new(name(who), kind, hosts(), YEAR);
    let paths = Directory::open(dir).unwrap().issue(&request, &dir.join("certs"), true).unwrap();
    (Certificate::from_pem(&fs::read(&paths[0]).unwrap()).unwrap(), paths)
}

fn accepts(security: &Security, token: &Token) -> bool {
    security.policy().by_token(&Digest::of_token(token.reveal())).is_some()
}

fn edit(dir: &Path, change: impl FnOnce(String) -> String) {
    let path = dir.join("principals.toml");
    fs::write(&path, change(fs::read_to_string(&path).unwrap())).unwrap();
}

#[test]
fn init_protects_secrets_and_never_overwrites() {
    let (dir, token) = init();
    let mode = |file| dir.path().join(file).metadata().unwrap().mode() & 0o777;
    assert_eq!(["ca.pem", "ca.key", "broker.key", "principals.toml"].map(mode), [0o644, 0o600, 0o600, 0o600]);
    assert!(!fs::read_to_string(dir.path().join("principals.toml")).unwrap().contains(token.reveal()));
    assert!(Directory::init(dir.path(), hosts(), YEAR).unwrap_err().to_string().contains("already exists"));
    let directory = Directory::open(dir.path()).unwrap();
    directory.issue(&CertificateRequest::new(name("ca"), Subscriber, hosts(), YEAR), dir.path(), true).unwrap_err();
    directory.add(&name("admin"), Vec::new()).unwrap_err();
    directory.remove(&name("admin")).unwrap_err();
    fs::set_permissions(dir.path().join("principals.toml"), fs::Permissions::from_mode(0o640)).unwrap();
    directory.add(&name("jo@example.com"), Vec::new()).unwrap();
    assert_eq!(mode("principals.toml"), 0o640);
    assert!(accepts(&Security::load(dir.path()).unwrap(), &token));
}

#[test]
fn concurrent_additions_are_all_kept() {
    let (dir, _) = init();
    let add = |n| Directory::open(dir.path()).unwrap().add(&name(&format!("p{n}")), Vec::new()).unwrap();
    let tokens: [Token; 16] =
        std::thread::scope(|scope| std::array::from_fn(|n| scope.spawn(move || add(n))).map(|thread| thread.join().unwrap()));
    let security = Security::load(dir.path()).unwrap();
    assert!(tokens.iter().all(|token| accepts(&security, token)));
}

#[test]
fn old_and_new_credentials_overlap_until_pruned() {
    let (dir, first) = init();
    let certificates = [(); 2].map(|()| issue(dir.path(), "admin", Client).0);
    let (directory, admin) = (Directory::open(dir.path()).unwrap(), name("admin"));
    let tokens = [first, directory.rotate(&admin, false).unwrap(), directory.rotate(&admin, true).unwrap()];
    let valid = || {
        let security = Security::load(dir.path()).unwrap();
        let is_known = |certificate| security.policy().by_certificate(certificate).is_some();
        (tokens.each_ref().map(|token| accepts(&security, token)), certificates.each_ref().map(is_known))
    };
    assert_eq!(valid(), ([false, true, true], [true, true]));
    directory.prune(&admin).unwrap();
    assert_eq!(valid(), ([false, false, true], [false, true]));
}

#[test]
fn a_bad_file_is_explained_and_changes_nothing() {
    let (dir, token) = init();
    let security = Security::load(dir.path()).unwrap();
    let (secret, hash) = (token.reveal(), String::from(Digest::of_token("x")));
    for (text, expected) in [
        (String::new(), "at least one principal"),
        ("[principals.a]\ngrant = []".to_owned(), "line 2: unknown field `grant`"),
        ("[principals.a]\ngrants = ['read:q']".to_owned(), "line 2: unknown action"),
        (format!("[principals.a]\ntokens = ['{secret}']"), "line 2: expected sha256:"),
        (format!("[principals.a]\ntokens = '{secret}'"), "line 2: invalid type"),
        (format!("[principals]\na.tokens = ['{hash}']\nb.tokens = ['{hash}']"), "a and b have the same token"),
        (format!("principals.a.tokens = ['{}']", String::from(Digest::of(b""))), "empty token"),
    ] {
        edit(dir.path(), |_| text);
        let error = security.reload().unwrap_err().to_string();
        assert!(error.contains("principals.toml") && error.contains(expected) && !error.contains(secret), "{error}");
        assert!(accepts(&security, &token) && security.reload_failed());
    }
}

#[test]
fn files_saved_on_windows_are_read() {
    let (dir, token) = init();
    let path = dir.path().join("principals.toml");
    let text = format!("\u{feff}{}", fs::read_to_string(&path).unwrap().replace('\n', "\r\n"));
    for bytes in [text.encode_utf16().flat_map(u16::to_le_bytes).collect(), text.into_bytes()] {
        fs::write(&path, bytes).unwrap();
        assert!(accepts(&Security::load(dir.path()).unwrap(), &token));
    }
}

#[test]
fn a_certificate_identifies_only_what_the_file_says() {
    let (dir, _) = init();
    let policy = || Security::load(dir.path()).unwrap().policy();
    let (broker, other) = (issue(dir.path(), "b2", Broker).0, issue(dir.path(), "admin", Subscriber).0);
    assert!(policy().is_broker(&broker) && !policy().is_broker(&other) && policy().by_certificate(&other).is_none());
    edit(dir.path(), |text| format!("brokers = ['admin']\n{text}certificates = ['admin']"));
    assert!(!policy().is_broker(&broker) && policy().is_broker(&other) && policy().by_certificate(&other).is_some());
    let fingerprint = String::from(Digest::of(broker.der())).to_uppercase();
    edit(dir.path(), |text| text.replace("'admin'", &format!("'{fingerprint}'")));
    let same_name = issue(dir.path(), "b2", Broker).0;
    assert!(policy().is_broker(&broker) && !policy().is_broker(&same_name) && policy().by_certificate(&other).is_none());
}

#[test]
fn a_cluster_member_needs_a_certificate_that_its_peers_accept() {
    let ((dir, _), (foreign, _)) = (init(), init());
    issue(dir.path(), "b2", Broker);
    let member = dir.path().join("certs/b2");
    assert!(!member.join("ca.key").exists());
    let security = Security::load(&member).unwrap();
    assert!(security.require_cluster_identity("b2.example:1").unwrap_err().to_string().contains("--host b2.example"));
    security.require_cluster_identity("[::1]:1").unwrap();
    security.require_cluster_identity("b2.mq.example:1").unwrap();
    for (signer, kind, expected) in [(&foreign, Broker, "signed by an authority"), (&dir, Client, "OU=hqueue-broker")] {
        for (from, to) in issue(signer.path(), "admin", kind).1.iter().zip(["broker.pem", "broker.key"]) {
            fs::copy(from, member.join(to)).unwrap();
        }
        assert!(security.reload().unwrap_err().to_string().contains(expected), "{expected}");
    }
}

#[test]
fn expiry_is_announced_and_then_rejected() {
    let load = |lifetime| {
        let dir = tempfile::tempdir().unwrap();
        Directory::init(dir.path(), hosts(), lifetime).unwrap();
        Security::load(dir.path()).map(|security| security.warnings())
    };
    assert!(load(YEAR).unwrap().is_empty());
    assert_eq!(load(YEAR / 100).unwrap(), ["a certificate in broker.pem expires within 4 days"]);
    assert!(load(Duration::ZERO).unwrap_err().to_string().contains("has expired"));
}
