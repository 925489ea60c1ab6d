//! Listeners, conversions and re-exported items, used with concrete types.

use std::path::Path;

use hqueue::tls::{ClientAuth, Identity, Roots, TlsAcceptor, TlsConnector, TlsError};
use hqueue::{BatchError, BatchListener, ConsumeError, Credentials, Listeners, Message};
use hqueue_broker::{ProcessOptions, Security};

struct Listener;

impl BatchListener for Listener {
    async fn consume_batch(&self, _: &[Message]) -> Result<(), BatchError> {
        Err(ConsumeError::Busy.at(1))
    }
}

fn listeners() -> [Listeners; 2] {
    [Listeners::batch(Listener), Listeners::blocking(|_: &Message| Err(ConsumeError::rejected("malformed")))]
}

fn tls(roots: Roots, identity: &Identity) -> Result<(Credentials, TlsAcceptor), TlsError> {
    let credentials = Credentials::tls(TlsConnector::new(roots, Some(identity))?).with_token("token");
    Ok((credentials, TlsAcceptor::new(identity, ClientAuth::None)?))
}

fn secured(dir: &Path) -> Result<ProcessOptions, Box<dyn std::error::Error>> {
    let security = Security::load(dir)?;
    security.reload()?;
    let mut options = ProcessOptions::default();
    options.security = Some(security.into());
    options.push_allow.push("10.0.0.0/8".parse()?);
    Ok(options)
}
