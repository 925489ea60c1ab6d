//! An attached consumer of queue `q`, written with stock Thrift.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Instant;

use hqueue_protocol::generated::{
    HQueueServiceSyncClient, TAttached, TBrokerFrame, TConsumerFrame, THQueueServiceSyncClient, TPush, TPushResult,
    TRegistration, TTask,
};
use thrift::protocol::{TBinaryInputProtocol, TBinaryOutputProtocol, TSerializable};
use thrift::transport::{TFramedReadTransport, TFramedWriteTransport};

use crate::gateway::registration;
use crate::{Broker, PATIENCE};

#[derive(Debug)]
pub struct Stream(pub TcpStream);

impl Stream {
    pub fn attach(broker: &Broker, consumer: &str) -> (Self, TAttached) {
        Self::try_attach(broker, consumer, registration("s", "")).unwrap()
    }

    /// Attaches the worker `host-1`. Without tasks, it takes every topic.
    pub fn worker(broker: &Broker, subscriber: &str, slots: u32, tasks: &[&str]) -> Self {
        let tasks = tasks.iter().map(|name| TTask::new(name.as_bytes().to_vec(), None, None, None, None, None, None));
        let request = TRegistration {
            worker_i_d: Some("w".to_owned()),
            connections: Some(slots.to_string()),
            tasks: Some(tasks.collect()),
            ..registration(subscriber, "")
        };
        Self::try_attach(broker, "host-1", request).unwrap().0
    }

    pub fn try_attach(broker: &Broker, consumer: &str, request: TRegistration) -> thrift::Result<(Self, TAttached)> {
        let socket = TcpStream::connect(broker.address()).unwrap();
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        let input = TBinaryInputProtocol::new(TFramedReadTransport::new(&socket), true);
        let output = TBinaryOutputProtocol::new(TFramedWriteTransport::new(&socket), true);
        let attached = HQueueServiceSyncClient::new(input, output).attach("q".into(), request, consumer.into())?;
        Ok((Self(socket), attached))
    }

    /// `None` once the broker has closed the stream.
    pub fn read(&mut self) -> Option<TBrokerFrame> {
        let mut length = [0; 4];
        self.0.read_exact(&mut length).ok()?;
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        self.0.read_exact(&mut frame).ok()?;
        Some(TBrokerFrame::read_from_in_protocol(&mut TBinaryInputProtocol::new(&frame[..], true)).unwrap())
    }

    pub fn write(&mut self, frame: &TConsumerFrame) {
        let mut bytes = Vec::new();
        frame.write_to_out_protocol(&mut TBinaryOutputProtocol::new(&mut bytes, true)).unwrap();
        self.0.write_all(&[&(bytes.len() as u32).to_be_bytes()[..], &bytes].concat()).unwrap();
    }

    pub fn answer(&mut self, push: &TPush) {
        let result =
            TPushResult::new(push.push_i_d, push.messages.as_ref().unwrap().len() as i32, None, None, None, None, None, None);
        self.write(&TConsumerFrame::new(vec![result], None, None, None, None));
    }

    /// The pushes of the next frame that has any with messages. Answers health checks and heartbeats meanwhile.
    pub fn pushes(&mut self) -> Vec<TPush> {
        let start = Instant::now();
        loop {
            assert!(start.elapsed() < PATIENCE, "no message was pushed");
            let all = self.read().unwrap().pushes.unwrap_or_default();
            let (checks, pushes): (Vec<_>, Vec<_>) = all.into_iter().partition(|push| push.messages == Some(vec![]));
            checks.iter().for_each(|check| self.answer(check));
            // The default of the generated code would announce 0 slots.
            self.write(&TConsumerFrame::new(None, None, None, None, None));
            if !pushes.is_empty() {
                return pushes;
            }
        }
    }

    pub fn last_error(&mut self) -> Option<i32> {
        std::iter::from_fn(|| self.read()).last()?.error?.code
    }
}
