use std::error::Error;

use hqueue::tls::{Roots, TlsConnector};
use hqueue::{ConnectOptions, Credentials, HQueue};

fn read_credentials() -> Result<Credentials, Box<dyn Error + Send + Sync>> {
    let connector = TlsConnector::new(Roots::from_file("ca.pem")?, None)?;
    let token = std::fs::read_to_string("shop.token")?;
    Ok(Credentials::tls(connector).with_token(token.trim()))
}

pub async fn connect(url: &str) -> Result<HQueue, Box<dyn Error + Send + Sync>> {
    let credentials = Credentials::reloading(read_credentials)?;
    Ok(HQueue::connect_secured(url, ConnectOptions::default(), credentials).await?)
}
