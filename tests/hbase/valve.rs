//! A proxy in front of the gateway that counts scans, and holds calls as a silent network or a hanging region does.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex};
use std::thread::spawn;

use hqueue_tests::hbase::HBase;

#[derive(Default)]
struct State {
    holds: Option<fn(&[u8]) -> bool>,
    held: usize,
    scans: usize,
}

pub(crate) struct Valve {
    pub(crate) address: String,
    state: Arc<(Mutex<State>, Condvar)>,
}

impl Valve {
    pub(crate) fn new() -> Self {
        let (listener, gateway) = (TcpListener::bind("127.0.0.1:0").unwrap(), HBase::shared().gateway());
        let valve = Self { address: listener.local_addr().unwrap().to_string(), state: Arc::default() };
        let state = Arc::clone(&valve.state);
        spawn(move || {
            for client in listener.incoming().flatten() {
                let state = Arc::clone(&state);
                spawn(move || forward(client, &TcpStream::connect(gateway)?, &state));
            }
        });
        valve
    }

    /// Holds the calls whose first bytes match.
    pub(crate) fn hold(&self, matches: fn(&[u8]) -> bool) {
        self.state.0.lock().unwrap().holds = Some(matches);
    }

    /// The calls that were held arrive late.
    pub(crate) fn open(&self) {
        self.state.0.lock().unwrap().holds = None;
        self.state.1.notify_all();
    }

    /// How many calls have been held.
    pub(crate) fn held(&self) -> usize {
        self.state.0.lock().unwrap().held
    }

    pub(crate) fn scans(&self) -> usize {
        self.state.0.lock().unwrap().scans
    }
}

pub(crate) fn names(call: &[u8], text: &str) -> bool {
    call.windows(text.len()).take(200).any(|window| window == text.as_bytes())
}

fn forward(mut client: TcpStream, mut server: &TcpStream, (state, opened): &(Mutex<State>, Condvar)) -> io::Result<()> {
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (mut replies, mut to_client) = (server.try_clone()?, client.try_clone()?);
    spawn(move || {
        drop(io::copy(&mut replies, &mut to_client));
        to_client.shutdown(Shutdown::Both)
    });
    let mut buffer = vec![0; 1 << 16];
    while let Ok(length @ 1..) = client.read(&mut buffer) {
        let (call, mut state) = (&buffer[..length], state.lock().unwrap());
        let is_held = |state: &mut State| state.holds.is_some_and(|matches| matches(call));
        state.scans += usize::from(names(call, "getScannerResults"));
        state.held += usize::from(is_held(&mut state));
        drop(opened.wait_while(state, is_held));
        server.write_all(call)?;
    }
    server.shutdown(Shutdown::Write)
}
