//! The command `tasks`.

use std::time::Duration;

use hqueue::tasks::{Job, JobOptions, Missed, Task, TaskResult, Tasks, Worker};
use hqueue::{Error, IfPending, MessageListener};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::{Script, code, input, invalid};

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Argument {
    #[serde(skip_serializing_if = "Option::is_none")]
    script: Option<String>,
}

pub async fn run(queue: &str, declarations: &[&str]) -> Result<(), Error> {
    let tasks = Tasks::new(queue);
    let script = Script::default();
    let worker = declarations.iter().try_fold(tasks.worker(), |worker, text| declare(worker, text, script.clone()))?;
    let (start, started) = oneshot::channel::<String>();
    let input_ended = CancellationToken::new();
    let work = async {
        let Ok(settings) = started.await else { return Ok(()) };
        configure(worker, &settings)?.run(input_ended.cancelled()).await
    };
    let calls = async {
        interpret(&tasks, start).await;
        input_ended.cancel();
        Ok(())
    };
    tokio::try_join!(work, calls)?;
    println!("closed");
    Ok(())
}

fn declare(mut worker: Worker, declaration: &str, script: Script) -> Result<Worker, Error> {
    let mut words = declaration.split(',');
    let mut task = task_named(words.next().unwrap_or_default());
    let mut has_handler = true;
    for word in words {
        match option(word) {
            ("attempts", count) => task = task.max_attempts(count.parse().map_err(invalid)?),
            ("retry-min", time) => task = task.retry_min(millis(time)?),
            ("retry-max", time) => task = task.retry_max(millis(time)?),
            ("timeout", time) => task = task.timeout(millis(time)?),
            ("expires", time) => task = task.expires(millis(time)?),
            ("missed", "run") => task = task.missed(Missed::Run),
            ("missed", "skip") => task = task.missed(Missed::Skip),
            ("every", time) => {
                worker = worker.schedule(&task, &Argument { script: None }, &JobOptions::new().every(millis(time)?))?
            }
            ("enqueue-only", "") => has_handler = false,
            _ => return Err(invalid("unknown option")),
        }
    }
    if has_handler {
        worker.handle(&task, move |argument| handle(script.clone(), argument))
    } else {
        Ok(worker.enqueue_only(&task))
    }
}

async fn handle(script: Script, argument: Argument) -> TaskResult {
    let job = Job::current().ok_or("there is no current job")?;
    let mut message = job.message().clone();
    message.value = argument.script.unwrap_or_else(|| job.task().to_owned()).into();
    Ok(script.consume(&message).await?)
}

fn configure(worker: Worker, settings: &str) -> Result<Worker, Error> {
    let mut words = settings.split(' ');
    let worker = worker.concurrency(words.next().unwrap_or_default().parse().map_err(invalid)?);
    Ok(words.map(option).fold(worker, |worker, (name, value)| worker.option(name, value)))
}

async fn interpret(tasks: &Tasks, start: oneshot::Sender<String>) {
    let mut start = Some(start);
    let mut lines = input();
    while let Some(line) = lines.recv().await {
        match call(tasks, &line.split(' ').collect::<Vec<_>>(), &mut start).await {
            Ok(Some(result)) => println!("return {result}"),
            Ok(None) => println!("return"),
            Err(error) => println!("raise {}", code(&error)),
        }
    }
}

async fn call(tasks: &Tasks, words: &[&str], start: &mut Option<oneshot::Sender<String>>) -> Result<Option<bool>, Error> {
    match words {
        ["enqueue", task, value, options @ ..] => {
            let argument = Argument { script: Some((*value).to_owned()) };
            let options = options.iter().copied().try_fold(JobOptions::new(), add_option)?;
            tasks.enqueue_with(&task_named(task), &argument, &options).await?;
            Ok(None)
        }
        ["cancel", name, key @ ..] => tasks.cancel(name, key.first().copied()).await.map(Some),
        ["work", settings @ ..] => {
            start.take().ok_or_else(|| invalid("the worker has been started"))?.send(settings.join(" ")).map_err(invalid)?;
            Ok(None)
        }
        _ => Err(invalid("unknown call")),
    }
}

fn add_option(options: JobOptions, word: &str) -> Result<JobOptions, Error> {
    Ok(match option(word) {
        ("key", key) => options.key(key),
        ("name", name) => options.name(name),
        ("delay", time) => options.delay(millis(time)?),
        ("every", time) => options.every(millis(time)?),
        ("if-pending", "keep") => options.if_pending(IfPending::Keep),
        ("header", header) => {
            let (name, value) = option(header);
            options.header(name, value.to_owned())
        }
        _ => return Err(invalid("unknown option")),
    })
}

/// An application's tasks have constant names.
fn task_named(name: &str) -> Task<Argument> {
    Task::new(name.to_owned().leak())
}

fn option(word: &str) -> (&str, &str) {
    word.split_once('=').unwrap_or((word, ""))
}

fn millis(number: &str) -> Result<Duration, Error> {
    number.parse().map(Duration::from_millis).map_err(invalid)
}
