//! A `hqueue put -` that is fed numbered lines while brokers fail.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::thread::{JoinHandle, sleep, spawn};
use std::time::Duration;

use crate::{Broker, Id, PATIENCE, hqueue, wait};

/// Lines that may be unacknowledged.
const AHEAD: usize = 400;

/// Puts 0, 1, 2 and so on into queue `q`.
#[derive(Debug)]
pub struct StreamingPut {
    child: Child,
    topic: String,
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicUsize>,
    writer: Option<JoinHandle<usize>>,
    reader: Option<JoinHandle<Vec<String>>>,
}

impl StreamingPut {
    pub fn start(url: &str, topic: &str, flags: &[&str]) -> Self {
        let mut command = Command::new(hqueue());
        command.args(["put", "q", "--connect", url, "--topic", topic, "-"]).args(flags);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let (mut input, output) = (child.stdin.take().unwrap(), child.stdout.take().unwrap());
        let (stop, acknowledged) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
        let (stopped, seen, counter) = (Arc::clone(&stop), Arc::clone(&acknowledged), Arc::clone(&acknowledged));
        let writer = spawn(move || {
            let mut next = 0;
            while !stopped.load(Relaxed) {
                for _ in 0..5 {
                    if next < seen.load(Relaxed) + AHEAD && input.write_all(format!("{next}\n").as_bytes()).is_ok() {
                        next += 1;
                    }
                }
                sleep(Duration::from_millis(1));
            }
            next
        });
        let reader = spawn(move || {
            BufReader::new(output).lines().map(Result::unwrap).inspect(|_| _ = counter.fetch_add(1, Relaxed)).collect()
        });
        Self { child, topic: topic.to_owned(), stop, acknowledged, writer: Some(writer), reader: Some(reader) }
    }

    /// Waits until a line that has not been written yet is acknowledged.
    pub fn wait_for_progress(&self) {
        let goal = self.acknowledged.load(Relaxed) + AHEAD;
        wait("puts are acknowledged", 2 * PATIENCE, || self.acknowledged.load(Relaxed) > goal);
    }

    /// Ends the input, and checks that every line is stored exactly once, in order, under the id that was printed for it.
    pub fn verify_all(mut puts: Vec<Self>, broker: &Broker, partitions: i16) {
        puts.iter().for_each(|put| put.stop.store(true, Relaxed));
        puts.iter_mut().for_each(|put| assert!(put.child.wait().unwrap().success(), "{}", put.topic));
        let stored: Vec<_> = (0..partitions).flat_map(|partition| broker.scan("q", partition)).collect();
        for put in &mut puts {
            let (written, printed) = (put.writer.take().unwrap().join().unwrap(), put.reader.take().unwrap().join().unwrap());
            let own: Vec<_> = stored.iter().filter(|message| message.topic == put.topic.as_bytes()).collect();
            assert_eq!((own.len(), printed.len()), (written, written), "{}: stored and printed", put.topic);
            let mut last = BTreeMap::<i16, (usize, Id)>::new();
            for message in own {
                let line: usize = message.text().parse().unwrap();
                assert_eq!(printed[line], format!("{} {}", message.partition, message.id));
                let before = last.insert(message.partition, (line, message.id));
                assert!(before.is_none_or(|(earlier, _)| earlier < line), "{}: line {line} after {before:?}", put.topic);
            }
            println!("{}: {written} messages, each once and in order", put.topic);
        }
    }
}

impl Drop for StreamingPut {
    fn drop(&mut self) {
        self.stop.store(true, Relaxed);
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// One put for each way to select a partition.
pub fn of_every_kind(url: &str) -> Vec<StreamingPut> {
    let kinds = [("any", &[][..]), ("fixed", &["--partition", "1"]), ("keyed", &["--key", "a"])];
    kinds.into_iter().map(|(topic, flags)| StreamingPut::start(url, topic, flags)).collect()
}
