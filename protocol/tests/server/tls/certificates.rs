//! Which peers are accepted, and what the others are told.

use hqueue_protocol::dial::{AllowList, DialOptions, Dialer};
use hqueue_protocol::endpoint::{EndpointCaller, EndpointMemory, EndpointOptions};
use hqueue_protocol::server::Plaintext;
use hqueue_protocol::tls::BROKER_UNIT;

use super::*;

fn expired(params: &mut CertificateParams) {
    params.not_after = rcgen::date_time_ymd(2001, 2, 3);
}

fn broker(params: &mut CertificateParams) {
    params.distinguished_name.push(DnType::OrganizationalUnitName, BROKER_UNIT);
}

fn caller(address: &str, tls: Option<TlsConnector>, allow: AllowList) -> EndpointCaller {
    let dial = DialOptions { tls, allow: Some(Arc::new(allow)), ..DialOptions::default() };
    let options = EndpointOptions { detect_timeout: PATIENCE, ..EndpointOptions::new(address) };
    EndpointCaller::new(options, Arc::new(EndpointMemory::with_dialer(Dialer::new(address, dial))))
}

/// Only a failure to connect is never counted against the messages.
async fn assert_cannot_connect(mut caller: EndpointCaller, cause: &str) {
    let called = caller.consume(&[]).await;
    assert!(called.as_ref().is_err_and(|error| error.is_connect()), "{called:?}");
    assert_fails(called, cause);
}

#[tokio::test]
async fn a_bad_server_certificate_is_explained() {
    let ca = Ca::new("ca");
    for (identity, cause) in [
        (Ca::new("other").issue("127.0.0.1", |_| {}), "not signed by a trusted CA"),
        (Ca::new("ca").issue("127.0.0.1", |_| {}), "not signed by a trusted CA"),
        (ca.issue("other.test", |_| {}), "not valid for host 127.0.0.1"),
        (ca.issue("127.0.0.1", expired), "expired at 2001-02-03"),
    ] {
        let server = Running::start(ServerSecurity::new(TlsAcceptor::new(&identity, ClientAuth::None).unwrap())).await;
        assert_fails(echo(&server.client(ca.credentials()), 1).await, cause);
        let address = format!("tls://{}", server.address);
        assert_cannot_connect(caller(&address, Some(ca.connector(None)), AllowList::default()), cause).await;
    }
}

#[tokio::test]
async fn an_endpoint_can_accept_brokers_only() {
    let ca = Ca::new("ca");
    let mut security = ca.security(ClientAuth::Brokers { roots: ca.roots(), names: Vec::new() });
    security.plaintext = Plaintext::Close;
    let server = Running::start(security.clone()).await;
    let address = format!("tls://{}", server.address);
    let presenting = |identity: Option<Identity>| caller(&address, Some(ca.connector(identity.as_ref())), AllowList::default());
    for (identity, cause) in [
        (None, "requires a client certificate"),
        (Some(ca.issue("b.test", |_| {})), "brokers only"),
        (Some(ca.issue("b.test", expired)), "expired"),
        (Some(Ca::new("other").issue("b.test", broker)), "does not trust the CA"),
    ] {
        assert_cannot_connect(presenting(identity), cause).await;
    }
    assert_cannot_connect(caller(&server.address.to_string(), None, AllowList::default()), "use tls://").await;
    assert!(server.sessions().is_empty());

    let mut accepted = presenting(Some(ca.issue("b.test", broker)));
    assert_eq!((accepted.consume(&[]).await, accepted.consume(&[]).await, accepted.connections()), (Ok(0), Ok(0), 1));

    security.acceptor.reload(&ca.security(ClientAuth::Brokers { roots: ca.roots(), names: vec!["b.test".to_owned()] }).acceptor);
    assert_eq!(presenting(Some(ca.issue("b.test", |_| {}))).consume(&[]).await, Ok(0));
    assert_cannot_connect(presenting(Some(ca.issue("c.test", broker))), "brokers only").await;
}

#[tokio::test]
async fn a_reload_applies_to_new_connections() {
    let (old, new) = (Ca::new("old"), Ca::new("new"));
    let security = old.security(ClientAuth::Optional(old.roots()));
    let server = Running::start(security.clone()).await;
    let identity = old.issue("app.test", |_| {});
    let connector = old.connector(Some(&identity));
    let [before, after] = [(); 2].map(|()| server.client(Credentials::tls(connector.clone())));
    echo(&before, 1).await.unwrap();
    assert_eq!(server.sessions()[0].certificate(), Some(identity.certificate()));
    assert!(security.acceptor.trusts(server.sessions()[0].peer_chain()));

    security.acceptor.reload(&new.security(ClientAuth::Optional(new.roots())).acceptor);
    assert!(!security.acceptor.trusts(server.sessions()[0].peer_chain()));
    echo(&before, 1).await.unwrap();
    assert_fails(echo(&after, 1).await, "not signed by a trusted CA");
    connector.reload(&new.connector(Some(&identity)));
    assert_eq!(echo(&after, 1).await.unwrap_err().code(), Some(TErrorCode::UNAUTHENTICATED));
    connector.reload(&new.connector(None));
    echo(&after, 1).await.unwrap();
}

#[tokio::test]
async fn the_allow_list_applies_to_the_resolved_address() {
    let server = Running::with(ServerOptions::default(), None).await;
    let address = format!("localhost:{}", server.address.port());
    let only = |rule: &str| AllowList::new(vec![rule.parse().unwrap()]);
    assert_cannot_connect(caller(&address, None, only("127.0.0.2")), "--push-allow").await;
    assert_cannot_connect(caller(&server.address.to_string(), None, only("*").deny_own(server.address)), "own ports").await;
    assert_eq!(caller(&address, None, only("127.0.0.0/8")).consume(&[]).await, Ok(0));
    assert_eq!(server.counters.accepted_connections(), 1);
}

#[test]
fn unusable_pem_is_explained() {
    let (certificate, key) = (Ca::new("ca").0.pem(), KeyPair::generate().unwrap().serialize_pem());
    assert_fails(Identity::from_pem(certificate.as_bytes(), key.as_bytes()), "does not match");
    assert_fails(Identity::from_pem(certificate.as_bytes(), certificate.as_bytes()), "PEM private key");
    assert_fails(Roots::from_pem(key.as_bytes()), "PEM certificates");
    assert_fails(Roots::from_file("missing.pem"), "cannot read missing.pem");
    Roots::from_pem(format!("\u{feff}{}", certificate.replace('\n', "\r\n")).as_bytes()).unwrap();
}

/// Like the certificate and key from `openssl req -x509`, with `host` as the common name.
fn self_signed(host: &str, change: impl FnOnce(&mut CertificateParams)) -> (String, String) {
    let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
    params.distinguished_name.push(DnType::CommonName, host);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    change(&mut params);
    (params.self_signed(&key).unwrap().pem(), key.serialize_pem())
}

#[tokio::test]
async fn a_certificate_that_is_itself_trusted_is_accepted_within_its_limits() {
    let listing = |host: &'static str| {
        move |params: &mut CertificateParams| {
            params.subject_alt_names = CertificateParams::new([host.into()]).unwrap().subject_alt_names
        }
    };
    let for_clients =
        |params: &mut CertificateParams| params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ClientAuth];
    for ((pem, key), cause) in [
        (self_signed("127.0.0.1", |_| {}), None),
        (self_signed("mq", listing("127.0.0.1")), None),
        (self_signed("mq", |_| {}), Some("lists no hosts")),
        (self_signed("127.0.0.1", listing("mq.test")), Some("it lists [mq.test]")),
        (self_signed("127.0.0.1", expired), Some("expired at 2001-02-03")),
        (self_signed("127.0.0.1", for_clients), Some("serverAuth")),
    ] {
        let (identity, roots) =
            (Identity::from_pem(pem.as_bytes(), key.as_bytes()).unwrap(), Roots::from_pem(pem.as_bytes()).unwrap());
        let acceptor = TlsAcceptor::new(&identity, ClientAuth::Optional(roots.clone())).unwrap();
        let server = Running::start(ServerSecurity::new(acceptor)).await;
        let client = |roots| server.client(Credentials::tls(TlsConnector::new(roots, Some(&identity)).unwrap()));
        if let Some(cause) = cause {
            assert_fails(echo(&client(roots), 1).await, cause);
            continue;
        }
        echo(&client(roots), 1).await.unwrap();
        assert!(server.sessions()[0].certificate().is_some());
        let namesake = Roots::from_pem(self_signed("127.0.0.1", |_| {}).0.as_bytes()).unwrap();
        assert_fails(echo(&client(namesake), 1).await, "not itself among the trusted certificates");
    }
}

#[test]
fn pem_is_read_as_it_is_saved_pasted_and_joined() {
    let ((first, _), (pem, key)) = (self_signed("a", |_| {}), self_signed("b", |_| {}));
    let forms: [fn(&str) -> Vec<u8>; 5] = [
        |text| format!("\u{feff}{text}").into(),
        |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        |text| text.replace('\n', "\r\n").into(),
        |text| format!("  {}", text.replace('\n', " \n  ")).into(),
        |text| text.trim_end().into(),
    ];
    for form in forms {
        let identity = Identity::from_pem(&form(&pem), &form(&key)).unwrap();
        Roots::from_pem(&[form(&first), form(&pem)].concat()).unwrap().check_server(&identity).unwrap();
    }
}
