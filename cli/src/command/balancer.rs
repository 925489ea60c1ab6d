//! `hqueue balancer`

use std::io::Write;

use clap::{Args, ValueEnum};
use hqueue_json::BalancerState;

use crate::confirm::done;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::print_json;
use crate::stdout::stdout;

/// Turn the balancer on or off, or show its state (PostgreSQL or HBase only).
///
/// When on, it spreads each queue's partitions evenly whenever a broker joins or leaves, and moves partitions away from a broker
/// that stays much busier than the others. When off, it assigns only new partitions and those of brokers that have left or cannot
/// reach the store.
#[derive(Args, Debug)]
pub(crate) struct Balancer {
    what: What,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum What {
    On,
    Off,
    Status,
}

impl Balancer {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        match self.what {
            What::On | What::Off => {
                let on = self.what == What::On;
                admin.switch_balancer(on).await?;
                done(if on { "the balancer is on" } else { "the balancer is off" });
                Ok(())
            }
            What::Status => {
                let on = admin.is_balancer_on().await?;
                if self.connection.is_json() {
                    return print_json(&BalancerState::new(on));
                }
                Ok(writeln!(stdout(), "{}", if on { "on" } else { "off" })?)
            }
        }
    }
}
