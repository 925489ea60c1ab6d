//! The command `tasks`.

use std::time::Duration;

use hqueue::tasks::{Job, JobOptions, Missed, RunError, Task, TaskResult, Tasks, Worker};
use hqueue::{Error, MessageListener};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::{Script, code, enqueue, input, invalid, manage, status_words, variable};

const END_IF_HUNG: &str = "hung=end";

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Argument {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub script: Option<String>,
}

#[derive(Deserialize)]
struct Untyped {
    number: serde_json::Value,
}

pub async fn run(queue: &str, declarations: &[&str]) -> Result<(), Error> {
    let mut tasks = Tasks::new(queue);
    if let Some(time) = variable("RETRY_MS") {
        tasks = tasks.retry_for(millis(&time)?);
    }
    if let Some(window) = variable("DEDUP_MS") {
        tasks = tasks.dedup_window(millis(&window)?)?;
    }
    let script = Script::default();
    let worker = declarations.iter().try_fold(tasks.worker(), |worker, text| declare(worker, text, script.clone()))?;
    let (start, started) = oneshot::channel::<String>();
    let input_ended = CancellationToken::new();
    let work = async {
        let Ok(settings) = started.await else { return Ok(()) };
        let worker = configure(worker, &settings)?;
        if !settings.contains(END_IF_HUNG) {
            return worker.run(input_ended.cancelled()).await;
        }
        match worker.run_supervised(input_ended.cancelled()).await {
            Err(RunError::Hung) => Err(Error::Hung),
            Err(RunError::Failed(error)) => Err(error),
            other => other.map_err(invalid),
        }
    };
    let calls = async {
        interpret(tasks, start).await;
        input_ended.cancel();
        Ok(())
    };
    tokio::try_join!(work, calls)?;
    println!("closed");
    Ok(())
}

fn declare(worker: Worker, declaration: &str, script: Script) -> Result<Worker, Error> {
    if declaration.contains(",untyped") {
        declare_with(worker, declaration, print_number)
    } else {
        declare_with(worker, declaration, move |argument| handle(script.clone(), argument))
    }
}

fn declare_with<A, F>(
    mut worker: Worker,
    declaration: &str,
    handler: impl Fn(A) -> F + Send + Sync + 'static,
) -> Result<Worker, Error>
where
    A: DeserializeOwned + 'static,
    F: Future<Output = TaskResult> + Send + 'static,
{
    let mut words = declaration.split(',');
    let mut task = task_named::<A>(words.next().unwrap_or_default());
    let mut has_handler = true;
    for word in words {
        match option(word) {
            ("attempts", count) => task = task.max_attempts(count.parse().map_err(invalid)?),
            ("slots", count) => task = task.slots(count.parse().map_err(invalid)?),
            ("retry-min", time) => task = task.retry_min(millis(time)?),
            ("retry-max", time) => task = task.retry_max(millis(time)?),
            ("timeout", time) => task = task.timeout(millis(time)?),
            ("expires", time) => task = task.expires(millis(time)?),
            ("missed", "run") => task = task.missed(Missed::Run),
            ("missed", "skip") => task = task.missed(Missed::Skip),
            ("every", time) => {
                worker = worker.schedule(&task_named(task.name()), &(), &JobOptions::new().every(millis(time)?))?
            }
            ("untyped" | "unique", "") => {}
            ("enqueue-only", "") => has_handler = false,
            _ => return Err(invalid("unknown option")),
        }
    }
    if has_handler { worker.handle(&task, handler) } else { Ok(worker.enqueue_only(&task)) }
}

async fn handle(script: Script, argument: Argument) -> TaskResult {
    let job = Job::current().ok_or("there is no current job")?;
    let mut message = job.message().clone();
    message.value = argument.script.unwrap_or_else(|| job.task().to_owned()).into();
    Ok(script.consume(&message).await?)
}

async fn print_number(argument: Untyped) -> TaskResult {
    println!("number {}", argument.number);
    Ok(())
}

fn configure(worker: Worker, settings: &str) -> Result<Worker, Error> {
    let mut words = settings.split(' ');
    let worker = worker.concurrency(words.next().unwrap_or_default().parse().map_err(invalid)?);
    Ok(words.filter(|word| *word != END_IF_HUNG).map(option).fold(worker, |worker, (name, value)| worker.option(name, value)))
}

async fn interpret(mut tasks: Tasks, start: oneshot::Sender<String>) {
    let mut start = Some(start);
    let mut lines = input();
    while let Some(line) = lines.recv().await {
        match call(&mut tasks, &line.split(' ').collect::<Vec<_>>(), &mut start).await {
            Ok(Some(result)) => println!("return {result}"),
            Ok(None) => println!("return"),
            Err(Error::Closed) if line.starts_with("wait ") => println!("raise TIMEOUT"),
            Err(error) if line.starts_with("enqueue ") => println!("raise {}", enqueue::describe(&error)),
            Err(error) => println!("raise {}", code(&error)),
        }
    }
}

async fn call(tasks: &mut Tasks, words: &[&str], start: &mut Option<oneshot::Sender<String>>) -> Result<Option<String>, Error> {
    match words {
        ["enqueue", job @ ..] => {
            let receipt = enqueue::one(tasks, &job.join(" ")).await?;
            Ok(receipt.filter(|receipt| receipt.duplicate).map(|_| "duplicate".to_owned()))
        }
        ["enqueue-id", job @ ..] => {
            let receipt = enqueue::one(tasks, &job.join(" ")).await?;
            Ok(Some(receipt.map_or_else(|| "-".to_owned(), |receipt| receipt.job_id())))
        }
        ["status", job_id] => Ok(Some(status_words(tasks.status(job_id).await.inspect_err(|error| eprintln!("{error}"))?))),
        ["record"] => {
            *tasks = Tasks::recording().0;
            Ok(None)
        }
        ["together" | "in-order", file] => enqueue::together(tasks, file).await.map(|()| None),
        ["many", file] => enqueue::many(tasks, file).await.map(|count| Some(count.to_string())),
        ["cancel", name, key @ ..] => {
            tasks.cancel(name, key.first().copied()).await.map(|was_pending| Some(was_pending.to_string()))
        }
        ["work", settings @ ..] => {
            start.take().ok_or_else(|| invalid("the worker has been started"))?.send(settings.join(" ")).map_err(invalid)?;
            Ok(None)
        }
        _ => manage::call(tasks, words).await.inspect_err(|error| eprintln!("{error}")),
    }
}

/// An application's tasks have constant names.
pub fn task_named<A>(name: &str) -> Task<A> {
    let task = Task::new(name.to_owned().leak());
    let is_unique = |declaration: String| declaration.split(',').next() == Some(name) && declaration.contains(",unique");
    if std::env::args().any(is_unique) { task.unique() } else { task }
}

pub fn option(word: &str) -> (&str, &str) {
    word.split_once('=').unwrap_or((word, ""))
}

pub fn millis(number: &str) -> Result<Duration, Error> {
    number.parse().map(Duration::from_millis).map_err(invalid)
}
