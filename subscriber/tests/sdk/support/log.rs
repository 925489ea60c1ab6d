//! The SDK's warnings. All tests share one log, so a test that reads it needs a queue name of its own.

use std::io::{self, Write};
use std::sync::{Mutex, Once};

static LOG: Mutex<Vec<u8>> = Mutex::new(Vec::new());

struct Writer;

impl Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LOG.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub struct Warnings(String);

impl Warnings {
    pub fn of_queue(queue: &str) -> Self {
        static INSTALL: Once = Once::new();
        INSTALL.call_once(|| {
            tracing_subscriber::fmt().with_env_filter("hqueue::=warn").with_ansi(false).with_writer(|| Writer).init()
        });
        Self(format!("queue={queue:?}"))
    }

    pub fn containing(&self, text: &str) -> Vec<String> {
        let log = String::from_utf8(LOG.lock().unwrap().clone()).unwrap();
        log.lines().filter(|line| line.contains(&self.0) && line.contains(text)).map(str::to_owned).collect()
    }
}
