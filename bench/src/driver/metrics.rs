//! Reads a broker's metrics.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::failure::{Doing, Outcome};

/// One scrape.
#[derive(Debug)]
pub(crate) struct Metrics(String);

impl Metrics {
    pub(crate) async fn scrape(address: &str) -> Outcome<Self> {
        let mut response = String::new();
        let exchange = async {
            let mut stream = TcpStream::connect(address).await?;
            // In this version of HTTP the body is not chunked, and ends with the connection.
            stream.write_all(format!("GET /metrics HTTP/1.0\r\nHost: {address}\r\n\r\n").as_bytes()).await?;
            stream.read_to_string(&mut response).await
        };
        exchange.await.doing(|| format!("reading the metrics of {address}"))?;
        Ok(Self(response))
    }

    /// The value of a series without labels.
    pub(crate) fn get(&self, name: &str) -> Option<f64> {
        self.0.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
    }

    /// The sum of the series of a metric with labels, if it has any.
    pub(crate) fn sum(&self, name: &str) -> Option<f64> {
        let value = |line: &str| line.strip_prefix(name)?.strip_prefix('{')?.rsplit(' ').next()?.parse::<f64>().ok();
        self.0.lines().filter_map(value).reduce(|sum, value| sum + value)
    }
}
