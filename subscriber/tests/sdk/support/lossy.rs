//! A proxy in front of a broker that can lose or withhold a reply, or answer that a method is unknown.

use std::io;
use std::sync::{Arc, Mutex};

use hqueue::HQueue;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::{Broker, eventually};

#[derive(Debug, PartialEq)]
enum Fault {
    Close,
    Withhold,
    UnknownMethod,
}

/// It ends with the test's runtime.
#[derive(Clone, Default)]
pub struct Lossy(Arc<Mutex<Option<(&'static str, Fault)>>>);

impl Lossy {
    pub async fn connect(broker: &Broker) -> (Self, HQueue) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("hqueue://{}", listener.local_addr().unwrap());
        let address = broker.address();
        let lossy = Self::default();
        let proxy = lossy.clone();
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(proxy.clone().forward(client, TcpStream::connect(&address).await.unwrap()));
            }
        });
        (lossy, HQueue::connect(&url).await.unwrap())
    }

    /// Closes the connection in place of the next reply to this method.
    pub fn lose_reply(&self, method: &'static str) {
        self.plan(method, Fault::Close);
    }

    /// Silences the connection that carries the next reply to this method. The future completes when that has happened.
    pub fn withhold_reply(&self, method: &'static str) -> impl Future<Output = ()> {
        self.plan(method, Fault::Withhold);
        eventually("the reply", || async { self.0.lock().unwrap().is_none() })
    }

    /// Replaces the next reply to this method with the exception for an unknown method.
    pub fn deny_method(&self, method: &'static str) {
        self.plan(method, Fault::UnknownMethod);
    }

    fn plan(&self, method: &'static str, fault: Fault) {
        assert_eq!(self.0.lock().unwrap().replace((method, fault)), None, "the previous reply has not come");
    }

    async fn forward(self, mut client: TcpStream, mut broker: TcpStream) -> io::Result<()> {
        let (mut requests, mut to_client) = client.split();
        let (mut replies, mut to_broker) = broker.split();
        let reply = async {
            loop {
                let length = replies.read_u32().await?;
                let mut frame = vec![0; length as usize];
                replies.read_exact(&mut frame).await?;
                let fault = self.0.lock().unwrap().take_if(|(method, _)| String::from_utf8_lossy(&frame).contains(*method));
                match fault {
                    Some((_, Fault::Close)) => return Ok(()),
                    Some((_, Fault::Withhold)) => return std::future::pending().await,
                    Some((_, Fault::UnknownMethod)) => frame = unknown_method(&frame),
                    None => {}
                }
                to_client.write_all(&[&(frame.len() as u32).to_be_bytes(), &frame[..]].concat()).await?;
            }
        };
        tokio::select! {
            copied = tokio::io::copy(&mut requests, &mut to_broker) => copied.map(drop),
            ended = reply => ended,
        }
    }
}

/// An exception of type 1 without a message, with the name and the sequence number of `reply`.
fn unknown_method(reply: &[u8]) -> Vec<u8> {
    let name_len = u32::from_be_bytes(reply[4..8].try_into().unwrap()) as usize;
    [b"\x80\x01\0\x03", &reply[4..12 + name_len], b"\x08\0\x02\0\0\0\x01\0"].concat()
}
