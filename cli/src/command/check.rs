//! `hqueue check`

use std::time::Duration;

use clap::Args;
use hqueue::tls::{Roots, TlsConnector};
use hqueue_protocol::dial::{DialOptions, split_tls};

use crate::check::{Plan, print_stranger, print_subscriber};
use crate::connection::Format;
use crate::credentials::TlsFiles;
use crate::failure::Failure;
use crate::values;

/// Test whether an endpoint works as a subscriber.
///
/// Calls the endpoint as a broker would; no broker is needed. Reports its Thrift transport and protocol, the latency of an empty
/// call, whether it serves two connections at once, and suitable options for add_subscriber. Unless --batch or --large is given,
/// only empty calls are sent, which a subscriber answers with 0. An endpoint that misses the one-second probe timeout is retried
/// with a longer one. Other kinds of server are identified where possible. The exit code is 0 if the endpoint is a subscriber,
/// even if optional tests fail, and 1 otherwise.
#[derive(Args, Debug)]
pub(crate) struct Check {
    /// The endpoint's address. With a tls:// prefix, --tls-ca, --tls-cert and --tls-key apply.
    #[arg(value_name = "HOST:PORT", value_parser = values::endpoint)]
    address: String,
    /// Also send N small test messages in one call (topic hq-check, header hq-check, partition 0). The consumer processes them
    /// like any other message.
    #[arg(long, value_name = "N", value_parser = values::number::<u32>(1, 100_000, "of messages"))]
    batch: Option<u32>,
    /// Also send a call of this size, made of test messages of at most 1 MiB.
    #[arg(long, value_name = "SIZE", value_parser = values::bytes::<usize>(1024, 16_000_000))]
    large: Option<usize>,
    /// Also leave a connection idle for this long, then call again.
    #[arg(long, value_name = "D", value_parser = values::length(Duration::from_secs(1), Duration::from_secs(3600)))]
    idle: Option<Duration>,
    /// Timeout for each call.
    #[arg(long, value_name = "D", default_value = "30s", value_parser = values::length(Duration::from_millis(100), Duration::from_secs(3600)))]
    call_timeout: Duration,
    /// Output format.
    #[arg(long, value_name = "FORMAT", value_enum, default_value_t = Format::Text)]
    format: Format,
    #[command(flatten)]
    tls: TlsFiles,
}

impl Check {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let Self { address, batch, large, idle, call_timeout, format, tls } = self;
        let mut dial = DialOptions::default();
        if split_tls(&address).0 {
            let roots = tls.ca()?.map_or_else(Roots::system, |ca| ca.with_system());
            dial.tls = Some(TlsConnector::new(roots, tls.identity()?.as_ref()).map_err(Failure::failed)?);
        }
        let plan = Plan { address, dial, call_timeout, batch, large, idle };
        match plan.run().await {
            Ok(found) => print_subscriber(format, &found),
            Err(stranger) => print_stranger(format, &plan.address, &stranger),
        }
    }
}
