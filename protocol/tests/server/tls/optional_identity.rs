//! A dialer presents an optional identity to the servers that accept it, and reaches the others without it.

use std::io;

use hqueue_protocol::dial::{DialOptions, Dialer};
use rustls::pki_types::PrivateKeyDer;
use rustls::server::WebPkiClientVerifier;
use rustls::version::{TLS12, TLS13};
use rustls::{RootCertStore, ServerConfig, SupportedProtocolVersion};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;

/// What a server does about client certificates.
#[derive(Clone, Copy)]
struct Policy<'a> {
    trusts: &'a Ca,
    /// The CA that it names in its request.
    lists: Option<&'a Ca>,
    is_required: bool,
}

fn config(ca: &Ca, version: &'static SupportedProtocolVersion, policy: Policy<'_>) -> Arc<ServerConfig> {
    let store = |ca: &Ca| {
        let mut store = RootCertStore::empty();
        store.add(ca.0.der().clone()).unwrap();
        store
    };
    let hints = policy.lists.into_iter().flat_map(|ca| store(ca).subjects());
    #[allow(deprecated, reason = "it is the only provider that the workspace builds")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(store(policy.trusts).into(), provider.clone());
    let verifier = verifier.clear_root_hint_subjects().add_root_hint_subjects(hints);
    let verifier = if policy.is_required { verifier } else { verifier.allow_unauthenticated() };
    let key = KeyPair::generate().unwrap();
    let certificate = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap().signed_by(&key, &ca.0).unwrap();
    let builder = ServerConfig::builder_with_provider(provider).with_protocol_versions(&[version]).unwrap();
    let builder = builder.with_client_cert_verifier(verifier.build().unwrap());
    builder.with_single_cert(vec![certificate.der().clone()], PrivateKeyDer::Pkcs8(key.serialize_der().into())).unwrap().into()
}

/// Starts a server that tells each client whether it presented a certificate. Its configuration can be replaced.
async fn serve(ca: &Ca, config: Arc<ServerConfig>) -> (Dialer, Arc<Mutex<Arc<ServerConfig>>>) {
    let (listener, config) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), Arc::new(Mutex::new(config)));
    let options = DialOptions {
        tls: Some(TlsConnector::with_optional_identity(ca.roots(), &ca.issue("broker.test", |_| {})).unwrap()),
        ..DialOptions::default()
    };
    let (dialer, current) = (Dialer::new(format!("tls://{}", listener.local_addr().unwrap()), options), config.clone());
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let acceptor = tokio_rustls::TlsAcceptor::from(current.lock().clone());
            if let Ok(mut stream) = acceptor.accept(socket).await {
                let presented = stream.get_ref().1.peer_certificates().is_some();
                stream.write_u8(presented.into()).await.unwrap();
                stream.flush().await.unwrap();
            }
        }
    });
    (dialer, config)
}

async fn presents(dialer: &Dialer) -> io::Result<bool> {
    Ok(dialer.connect_stream(PATIENCE).await?.0.read_u8().await? == 1)
}

#[tokio::test]
async fn every_server_that_can_be_reached_is_reached() {
    let (ours, other) = (&Ca::new("ours"), &Ca::new("other"));
    // With the number of connections that TLS 1.3 loses before the dialer knows the server.
    for (trusts, lists, is_required, lost) in [
        (ours, Some(ours), true, 0),
        (ours, Some(ours), false, 0),
        (ours, None, true, 0),
        (ours, None, false, 0),
        (ours, Some(other), true, 1),
        (other, Some(other), false, 0),
        (other, None, false, 1),
    ] {
        for (version, lost) in [(&TLS12, 0), (&TLS13, lost)] {
            let (dialer, _) = serve(ours, config(ours, version, Policy { trusts, lists, is_required })).await;
            for _ in 0..lost {
                presents(&dialer).await.unwrap_err();
            }
            for _ in 0..2 {
                assert_eq!(presents(&dialer).await.unwrap(), std::ptr::eq(trusts, ours), "{version:?}");
            }
        }
    }
}

#[tokio::test]
async fn a_server_that_requires_another_ca_is_explained_and_reached_once_it_trusts_ours() {
    let (ours, other) = (&Ca::new("ours"), &Ca::new("other"));
    for version in [&TLS12, &TLS13] {
        let trusting = |trusts| config(ours, version, Policy { trusts, lists: None, is_required: true });
        let (dialer, current) = serve(ours, trusting(other)).await;
        for _ in 0..3 {
            assert_fails(presents(&dialer).await, "does not trust the CA");
        }
        *current.lock() = trusting(ours);
        assert!(presents(&dialer).await.unwrap());
    }
}
