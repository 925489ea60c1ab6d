//! A scripted HTTP receiver. It writes raw responses, so that tests control every byte.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Instant;

use base64::Engine;

use crate::{PATIENCE, wait};

#[derive(Clone, Debug)]
pub struct Request {
    /// For example `POST /hook HTTP/1.1`.
    pub line: String,
    pub headers: BTreeMap<String, String>,
    pub body: String,
    /// Connections are numbered from 0.
    pub connection: usize,
    pub at: Instant,
}

#[derive(Debug)]
pub struct Receiver {
    address: SocketAddr,
    requests: Arc<Mutex<Vec<Request>>>,
    stopped: Arc<AtomicBool>,
}

/// A response without a body. `head` is the status code, optionally followed by header lines.
pub fn status(head: &str) -> Option<String> {
    Some(format!("HTTP/1.1 {head}\r\ncontent-length: 0\r\n\r\n"))
}

/// A valid signing secret.
pub fn secret(fill: u8) -> String {
    format!("whsec_{}", base64::engine::general_purpose::STANDARD.encode([fill; 32]))
}

impl Receiver {
    /// The script gets each request and its number. It returns the response, or `None` to close the connection.
    pub fn start(script: impl Fn(usize, &Request) -> Option<String> + Send + Sync + 'static) -> Self {
        Self::serve(script, false)
    }

    /// Serves one connection at a time, until the client closes it.
    pub fn single_threaded(script: impl Fn(usize, &Request) -> Option<String> + Send + Sync + 'static) -> Self {
        Self::serve(script, true)
    }

    fn serve(script: impl Fn(usize, &Request) -> Option<String> + Send + Sync + 'static, is_serial: bool) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let receiver = Self { address: listener.local_addr().unwrap(), requests: Arc::default(), stopped: Arc::default() };
        let (requests, stopped, script) = (Arc::clone(&receiver.requests), Arc::clone(&receiver.stopped), Arc::new(script));
        thread::spawn(move || {
            for (connection, stream) in listener.incoming().flatten().take_while(|_| !stopped.load(Ordering::SeqCst)).enumerate()
            {
                let (requests, script, mut stream) = (Arc::clone(&requests), Arc::clone(&script), BufReader::new(stream));
                let server = thread::spawn(move || {
                    while let Some(request) = read(&mut stream, connection) {
                        let mut all = requests.lock().unwrap();
                        let number = all.len();
                        all.push(request.clone());
                        drop(all);
                        if script(number, &request)
                            .is_none_or(|response| stream.get_mut().write_all(response.as_bytes()).is_err())
                        {
                            break;
                        }
                    }
                });
                if is_serial {
                    server.join().unwrap();
                }
            }
        });
        receiver
    }

    pub fn url(&self) -> String {
        format!("http://{}/hook", self.address)
    }

    pub fn requests(&self) -> Vec<Request> {
        self.requests.lock().unwrap().clone()
    }

    pub fn bodies(&self) -> Vec<String> {
        self.requests().into_iter().map(|request| request.body).collect()
    }

    /// Waits for at least `count` requests.
    pub fn wait_for(&self, count: usize) -> Vec<Request> {
        wait("the requests arrive", PATIENCE, || self.requests.lock().unwrap().len() >= count);
        self.requests()
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        self.stopped.store(true, Ordering::SeqCst);
        // Wakes the accepting thread.
        let _ = TcpStream::connect(self.address);
    }
}

fn read(stream: &mut BufReader<TcpStream>, connection: usize) -> Option<Request> {
    let mut head = stream.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty());
    let line = head.next()?;
    let headers: BTreeMap<_, _> =
        head.filter_map(|line| line.split_once(": ").map(|(name, value)| (name.to_lowercase(), value.to_owned()))).collect();
    let mut body = vec![0; headers.get("content-length").map_or(0, |length| length.parse().unwrap())];
    stream.read_exact(&mut body).ok()?;
    Some(Request { line, headers, body: String::from_utf8_lossy(&body).into_owned(), connection, at: Instant::now() })
}
