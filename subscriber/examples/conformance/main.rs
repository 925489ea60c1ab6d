//! The Rust SDK's adapter for the suite in `sdk/conformance`, whose README specifies it.

mod calls;
mod enqueue;
mod manage;
mod tasks;

use std::collections::HashMap;
use std::num::NonZeroU16;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use hqueue::tls::{Identity, Roots, TlsConnector};
use hqueue::{
    BatchError, BatchListener, ConnectOptions, ConsumeError, Credentials, Delivery, Error, ErrorCode, HQueue, JobStatus,
    Listeners, Message, MessageListener, NewMessage, PendingPut, Position, ProducerOptions, PublishOptions, Queue, Scan,
    Subscription, Target,
};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_util::task::TaskTracker;

#[tokio::main]
async fn main() -> ExitCode {
    tracing_subscriber::fmt().with_env_filter("warn").with_ansi(false).with_writer(std::io::stderr).init();
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let Err(error) = run(&arguments.iter().map(String::as_str).collect::<Vec<_>>()).await else { return ExitCode::SUCCESS };
    eprintln!("{error}");
    println!("fatal {}", code(&error));
    ExitCode::FAILURE
}

async fn run(arguments: &[&str]) -> Result<(), Error> {
    if let ["tasks", queue, declarations @ ..] = arguments {
        return Box::pin(tasks::run(queue, declarations)).await;
    }
    let url = variable("HQUEUE_CONNECT").unwrap_or_default();
    let hqueue =
        HQueue::connect_secured(&url, ConnectOptions::default(), Credentials::reloading(credentials).map_err(invalid)?).await?;
    if let ["calls", threads @ ..] = arguments {
        return calls::run(hqueue, threads.first().copied()).await;
    }
    let [command, queue_name, rest @ ..] = arguments else { return Err(invalid("expected a command and a queue")) };
    let queue = hqueue.queue(queue_name)?;
    match (*command, rest) {
        ("put", []) => put(&queue).await,
        ("produce", []) => produce(&queue).await,
        ("scan", []) => scan(&queue).await,
        ("listen", [name, concurrency]) => listen(hqueue, queue_name, name, concurrency, Listeners::one(Script::default())).await,
        ("listen-batch", [name, concurrency]) => {
            listen(hqueue, queue_name, name, concurrency, Listeners::batch(Script::default())).await
        }
        _ => Err(invalid("unknown command")),
    }
}

fn credentials() -> Result<Credentials, Box<dyn std::error::Error>> {
    let files = variable("HQUEUE_TLS_CERT").zip(variable("HQUEUE_TLS_KEY"));
    let identity = files.map(|(certificate, key)| Identity::from_files(certificate, key)).transpose()?;
    let roots = variable("HQUEUE_TLS_CA").map(Roots::from_file).transpose()?;
    let credentials = match roots.or_else(|| variable("HQUEUE_TLS").map(|_| Roots::system())) {
        Some(roots) => Credentials::tls(TlsConnector::new(roots, identity.as_ref())?),
        None => Credentials::default(),
    };
    let token = variable("HQUEUE_TOKEN_FILE").map(std::fs::read_to_string).transpose()?.or_else(|| variable("HQUEUE_TOKEN"));
    Ok(token.into_iter().fold(credentials, |credentials, token| credentials.with_token(token.trim())))
}

async fn put(queue: &Queue) -> Result<(), Error> {
    let mut lines = input();
    while let Some(line) = lines.recv().await {
        let (target, mut message, value) = parse(&line)?;
        let mut options = PublishOptions::new();
        for option in line.split(' ').skip(3) {
            match option.splitn(3, '=').collect::<Vec<_>>()[..] {
                ["idempotency", key] => options = options.idempotency_key(key),
                ["delay", millis] => options = options.delay(Duration::from_millis(millis.parse().map_err(invalid)?)),
                ["header", name, value] => message = message.header(name, value.to_owned()),
                _ => return Err(invalid("unknown option")),
            }
        }
        match queue.publish(target, &[message], &options).await {
            Ok(published) => {
                let id = published.ids.first().map_or_else(|| "-".to_owned(), ToString::to_string);
                println!("{} {value} {} {id}", if published.duplicate { "duplicate" } else { "ok" }, published.partition);
            }
            Err(error) => println!("error {value} {}", code(&error)),
        }
    }
    Ok(())
}

async fn produce(queue: &Queue) -> Result<(), Error> {
    let (producer, mut lines, results) = (queue.producer(ProducerOptions::default())?, input(), TaskTracker::new());
    while let Some(line) = lines.recv().await {
        let (target, message, value) = parse(&line)?;
        let pending = producer.enqueue(target, message).await;
        results.spawn(print_outcome(value, pending));
    }
    // Each failure is reported with its message.
    let _ = producer.close().await;
    results.close();
    results.wait().await;
    Ok(())
}

async fn print_outcome(value: String, pending: Result<PendingPut, Error>) {
    match async { pending?.placed().await }.await {
        Ok(placed) => println!("ok {value} {} {}", placed.partition, placed.id),
        Err(error) => println!("error {value} {}", code(&error)),
    }
}

async fn scan(queue: &Queue) -> Result<(), Error> {
    let mut scanner = queue.queue_scanner(Scan::all()).await?;
    while let Some(message) = scanner.next().await? {
        println!(
            "message {} {} {} {} {}",
            text(&message.value),
            message.partition,
            message.id,
            text(&message.topic),
            key(&message)
        );
    }
    Ok(())
}

async fn listen(hqueue: HQueue, queue: &str, name: &str, concurrency: &str, listeners: Listeners) -> Result<(), Error> {
    let concurrency: NonZeroU16 = concurrency.parse().map_err(invalid)?;
    // `connections` applies to each broker, and the limit to all of them.
    let queue = hqueue.limit_listeners(concurrency).queue(queue)?;
    let subscription = Subscription::new(name).from(Position::Earliest);
    let mut subscriber = queue.create_subscriber(subscription, listeners).attach().connections(concurrency.get());
    subscriber.start().await?;
    println!("ready");
    let mut lines = input();
    while lines.recv().await.is_some() {}
    subscriber.stop("the input has ended").await;
    println!("closed");
    Ok(())
}

/// Counts how often each value was handled.
#[derive(Clone, Default)]
struct Script(Arc<Mutex<HashMap<String, usize>>>);

impl MessageListener for Script {
    type Error = ConsumeError;

    async fn consume(&self, message: &Message) -> Result<(), ConsumeError> {
        let (value, attempt) = (text(&message.value), Delivery::current().map_or(0, |delivery| delivery.attempt()));
        println!("begin {value} {} {} {} {attempt}", message.partition, message.id, key(message));
        let time = *self.0.lock().entry(value.clone()).and_modify(|count| *count += 1).or_insert(1);
        let name = value.split('/').next().unwrap_or_default();
        match value.split('/').nth(time) {
            Some("fail") => return Err(ConsumeError::failed(format!("failed {name}"))),
            Some("busy") => return Err(ConsumeError::Busy),
            Some("show") => println!("may-have-run {value} {}", Delivery::current().is_none_or(|job| job.may_have_run())),
            Some("last") => {
                println!("last-attempt {value} {}", Delivery::current().is_some_and(|job| job.is_last_attempt()));
                return Err(ConsumeError::failed(format!("failed {name}")));
            }
            Some("id") => println!("job-id {value} {}", message.job_id()),
            Some("reject") => return Err(ConsumeError::rejected(format!("rejected {name}"))),
            Some(step) if step.starts_with("busy") => {
                let millis = step.trim_start_matches("busy").parse().map_err(ConsumeError::rejected)?;
                return Err(ConsumeError::retry_after(format!("busy {name}"), Duration::from_millis(millis)));
            }
            Some(step) if step.starts_with("until") => await_gate(step.trim_start_matches("until"), &value).await?,
            Some(step) if step.starts_with("hang") => hang(&gate_path(step.trim_start_matches("hang"))?),
            Some(step) => {
                let millis = step.trim_start_matches("sleep").parse().map_err(ConsumeError::rejected)?;
                tokio::time::sleep(Duration::from_millis(millis)).await;
            }
            None => {}
        }
        println!("done {value}");
        Ok(())
    }
}

fn gate_path(gate: &str) -> Result<PathBuf, ConsumeError> {
    Ok(Path::new(&std::env::var("GATES").map_err(ConsumeError::rejected)?).join(gate))
}

/// Never yields, so the SDK cannot cancel it.
fn hang(gate: &Path) {
    tokio::task::block_in_place(|| {
        while !gate.exists() {
            std::thread::sleep(Duration::from_millis(20));
        }
    });
}

/// Prints `abandoned` when a listener ends after its job was given up, whether it returns or is dropped.
struct Abandonment<'a>(Option<Delivery>, &'a str);

impl Drop for Abandonment<'_> {
    fn drop(&mut self) {
        if self.0.as_ref().is_some_and(Delivery::is_abandoned) {
            println!("abandoned {}", self.1);
        }
    }
}

async fn await_gate(gate: &str, value: &str) -> Result<(), ConsumeError> {
    let path = gate_path(gate)?;
    let _abandonment = Abandonment(Delivery::current(), value);
    while !path.exists() {
        if let Some(delivery) = Delivery::current().filter(|delivery| delivery.is_abandoned() || delivery.is_stopping()) {
            if !delivery.is_abandoned() {
                println!("stopping {value}");
            }
            return Err(ConsumeError::Busy);
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

impl BatchListener for Script {
    async fn consume_batch(&self, messages: &[Message]) -> Result<(), BatchError> {
        for (index, message) in messages.iter().enumerate() {
            self.consume(message).await.map_err(|error| error.at(index))?;
        }
        Ok(())
    }
}

fn input() -> mpsc::Receiver<String> {
    let (sender, lines) = mpsc::channel(1024);
    std::thread::spawn(move || std::io::stdin().lines().map_while(Result::ok).try_for_each(|line| sender.blocking_send(line)));
    lines
}

fn parse(line: &str) -> Result<(Target, NewMessage, String), Error> {
    let [topic, key, value, ..] = line.split(' ').collect::<Vec<_>>()[..] else {
        return Err(invalid("expected TOPIC KEY VALUE"));
    };
    let target = if key == "-" { Target::Any } else { Target::Key(key.to_owned().into()) };
    Ok((target, NewMessage::new(topic.to_owned(), value.to_owned()), value.to_owned()))
}

/// `NotFound` becomes `NOT_FOUND`. An error without a code of the IDL becomes `HUNG` or `CLIENT`.
fn code(error: &Error) -> String {
    let code = error.code().filter(|code| *code != ErrorCode::Unsupported);
    let name_without_code = if *error == Error::Hung { "Hung" } else { "Client" };
    let name = code.map_or_else(|| name_without_code.to_owned(), |code| format!("{code:?}"));
    let words = name.chars().flat_map(|c| c.is_uppercase().then_some('_').into_iter().chain([c.to_ascii_uppercase()]));
    words.skip(1).collect()
}

fn status_words(status: JobStatus) -> String {
    let time = |ms: Option<i64>| ms.map(|ms| ms.to_string());
    let words = [
        Some(status.state.to_string()),
        status.reason,
        Some(status.attempts.to_string()),
        time(status.started_at_ms),
        time(status.finished_at_ms),
        time(status.due_at_ms),
        status.worker.map(|worker| worker.replace(' ', "_")),
        status.error,
    ];
    words.map(|word| word.unwrap_or_else(|| "-".to_owned())).join(" ")
}

fn key(message: &Message) -> String {
    message.key().map_or_else(|| "-".to_owned(), |key| text(key))
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

#[expect(clippy::needless_pass_by_value, reason = "used with map_err")]
fn invalid(reason: impl ToString) -> Error {
    Error::Invalid(reason.to_string())
}
