//! A broker that lacks a method that a command needs.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};

use crate::support::{hqueue, run};

/// A `TApplicationException` with a message and the type `UNKNOWN_METHOD`.
const UNKNOWN_METHOD: &[u8] = b"\x0b\0\x01\0\0\0\x14there is no method m\x08\0\x02\0\0\0\x01\0";
/// The message type of an exception.
const EXCEPTION: u8 = 3;

/// Answers every call with [`UNKNOWN_METHOD`], until the client disconnects.
fn answer(mut stream: TcpStream) -> io::Result<()> {
    loop {
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut frame)?;
        // The reply repeats the call's header: its version and type, the method's name with its length, and the sequence number.
        frame[3] = EXCEPTION;
        frame.truncate(8 + usize::from(frame[7]) + 4);
        frame.extend(UNKNOWN_METHOD);
        stream.write_all(&u32::try_from(frame.len()).unwrap().to_be_bytes())?;
        stream.write_all(&frame)?;
    }
}

#[test]
fn a_command_says_to_upgrade_the_broker() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            std::thread::spawn(move || answer(stream));
        }
    });
    for command in ["jobs q s --topic t", "skip q s --key k --yes", "resume q s", "cancel q 0-1-0", "dlq drop q s 1:0 --yes"] {
        let done = run(hqueue(&[]).args(command.split(' ')).args(["--connect", &address]), b"");
        assert!(done.code == 1 && done.err.contains("upgrade the broker"), "{command}: {done:?}");
    }
}
