//! `hqueue check`

use std::time::Duration;

use clap::Args;

use crate::check::{Plan, print_stranger, print_subscriber};
use crate::connection::Format;
use crate::failure::Failure;
use crate::values;

/// Say whether an endpoint is a subscriber, and how it takes a broker's calls.
///
/// It is called directly, as a broker calls it, and no broker has to be there: which dialect it speaks, how long an empty call takes, whether
/// it serves two connections at once, and what follows for the options of add_subscriber. Only calls without messages are sent unless
/// --batch or --large ask for more; a subscriber answers them with 0. One that needs more than the second that a broker's questions have is
/// asked once more, with more time. What is none is named by what it looks like. Exit code 0: it is a subscriber, whatever the trials found;
/// 1: it is none. --format json prints the same as an object.
#[derive(Args, Debug)]
pub(crate) struct Check {
    /// Where the endpoint listens.
    #[arg(value_name = "HOST:PORT", value_parser = values::address)]
    address: String,
    /// Also send so many small test messages in one call: topic hq-check, a header hq-check, partition 0. The consumer does with them what
    /// it does with messages.
    #[arg(long, value_name = "N", value_parser = values::number::<u32>(1, 100_000, "of messages"))]
    batch: Option<u32>,
    /// Also send so many bytes in one call, in such messages of at most 1 MiB.
    #[arg(long, value_name = "SIZE", value_parser = values::bytes::<usize>(1024, 16_000_000))]
    large: Option<usize>,
    /// Also leave a connection without calls for so long, and call again.
    #[arg(long, value_name = "D", value_parser = values::length(Duration::from_secs(1), Duration::from_secs(3600)))]
    idle: Option<Duration>,
    /// How long a call may take.
    #[arg(long, value_name = "D", default_value = "30s", value_parser = values::length(Duration::from_millis(100), Duration::from_secs(3600)))]
    call_timeout: Duration,
    /// How data is printed.
    #[arg(long, value_name = "FORMAT", value_enum, default_value_t = Format::Text)]
    format: Format,
}

impl Check {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let Self { address, batch, large, idle, call_timeout, format } = self;
        let plan = Plan { address, call_timeout, batch, large, idle };
        match plan.run().await {
            Ok(found) => print_subscriber(format, &found),
            Err(stranger) => print_stranger(format, &plan.address, &stranger),
        }
    }
}
