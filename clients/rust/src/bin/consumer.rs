//! Prints every message that a queue pushes. Usage: consumer [PORT]

use std::io::Write;

use hqueue_rust_client::hqueue::{HQueueSubscriberServiceSyncHandler, HQueueSubscriberServiceSyncProcessor, TMessage};
use thrift::protocol::{TBinaryInputProtocolFactory, TBinaryOutputProtocolFactory};
use thrift::server::TServer;
use thrift::transport::{TBufferedReadTransportFactory, TBufferedWriteTransportFactory};

/// Connections that are served at a time.
const CONNECTIONS: usize = 8;

struct Printer;

fn handle(m: TMessage) -> std::io::Result<()> {
    let mut out = std::io::stdout().lock();
    let id = m.id.unwrap_or_default();
    let (time, sequence) = (id.timestamp.unwrap_or_default(), id.sequence_i_d.unwrap_or_default());
    write!(out, "{}\t{time}:{sequence}\t", m.partition_i_d.unwrap_or_default())?;
    // Topic and value are Vec<u8>.
    out.write_all(&[m.topic.unwrap_or_default(), m.value.unwrap_or_default()].join(&b'\t'))?;
    out.write_all(b"\n")
}

impl HQueueSubscriberServiceSyncHandler for Printer {
    fn handle_consume_messages(&self, messages: Vec<TMessage>) -> thrift::Result<i32> {
        for (consumed, m) in (0..).zip(messages) {
            if let Err(error) = handle(m) {
                // Never return 0 after a failure: it acknowledges the whole batch.
                return if consumed > 0 { Ok(consumed) } else { Err(error.into()) };
            }
        }
        Ok(0)
    }
}

fn main() -> thrift::Result<()> {
    let port = std::env::args().nth(1).unwrap_or_else(|| "9500".to_owned());
    let mut server = TServer::new(
        TBufferedReadTransportFactory::new(),
        TBinaryInputProtocolFactory::new(),
        TBufferedWriteTransportFactory::new(),
        TBinaryOutputProtocolFactory::new(),
        HQueueSubscriberServiceSyncProcessor::new(Printer),
        CONNECTIONS,
    );
    server.listen(format!("127.0.0.1:{port}"))
}
