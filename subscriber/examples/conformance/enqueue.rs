//! The calls of the command `tasks` that enqueue.

use std::convert::Infallible;
use std::fs::read_to_string;

use futures_util::FutureExt;
use futures_util::future::join_all;
use hqueue::tasks::{JobOptions, Task, Tasks};
use hqueue::{Error, IfPending, Published};
use tokio::runtime::Handle;
use tokio::task::block_in_place;

use super::tasks::{Argument, millis, option, task_named};
use super::{code, invalid};

const IN_TRANSACTION: &str = " transaction=fake";
const CANCEL: &str = "cancel ";

/// A job in a transaction has no receipt.
pub async fn one(tasks: &Tasks, line: &str) -> Result<Option<Published>, Error> {
    let (task, argument, options) = parse(line)?;
    if line.contains(IN_TRANSACTION) {
        tasks.enqueue_in(task.job_with(&argument, &options), print_statement).await.map_err(invalid)?;
        return Ok(None);
    }
    if line.contains(" transaction=autocommit") {
        tasks
            .enqueue_in(task.job_with(&argument, &options), tokio_postgres::client::Client::execute_raw)
            .await
            .map_err(invalid)?;
        return Ok(None);
    }
    tasks.enqueue_with(&task, &argument, &options).await.map(Some)
}

pub async fn together(tasks: &Tasks, file: &str) -> Result<(), Error> {
    let text = read_to_string(file).map_err(invalid)?;
    for (index, result) in join_all(text.lines().map(|line| one(tasks, line))).await.iter().enumerate() {
        if let Err(error) = result {
            println!("failed {index} {}", describe(error));
        }
    }
    Ok(())
}

pub async fn many(tasks: &Tasks, file: &str) -> Result<usize, Error> {
    let text = read_to_string(file).map_err(invalid)?;
    let lines = text.lines().map(parse).collect::<Result<Vec<_>, _>>()?;
    let job_lines = text.lines().zip(&lines).filter(|(line, _)| !run_if_cancel(tasks, line));
    let jobs = job_lines.map(|(_, (task, argument, options))| task.job_with(argument, options));
    if text.contains(IN_TRANSACTION) {
        for (sql, parameters) in tasks.outbox_statements(jobs)? {
            print_statement(sql, parameters).await.map_err(invalid)?;
        }
        return Ok(lines.len());
    }
    let needs_list = text.contains(" name=") && !text.lines().any(|line| line.starts_with(CANCEL));
    let result = if needs_list { tasks.enqueue_all(jobs.collect()).boxed() } else { tasks.enqueue_many(jobs) };
    result.await.map_err(|error| {
        println!("taken {}", error.taken);
        for failed in &error.failed {
            println!("failed {} {}", failed.index, describe(&failed.error));
        }
        invalid(error)
    })
}

fn run_if_cancel(tasks: &Tasks, line: &str) -> bool {
    let Some(name) = line.strip_prefix(CANCEL) else { return false };
    match block_in_place(|| Handle::current().block_on(tasks.cancel(name, None))) {
        Ok(was_pending) => println!("cancelled {was_pending}"),
        Err(error) => eprintln!("{error}"),
    }
    true
}

pub fn describe(error: &Error) -> String {
    code(error) + if error.may_have_been_carried_out() { " maybe" } else { "" }
}

async fn print_statement(sql: &str, parameters: Vec<Option<String>>) -> Result<(), Infallible> {
    println!("statement {sql}");
    for parameter in parameters.iter().flatten() {
        println!("parameter {parameter}");
    }
    Ok(())
}

/// The SDK recognizes a connection by the name of its type.
mod tokio_postgres {
    pub mod client {
        pub struct Client;

        impl Client {
            pub async fn execute_raw(sql: &str, parameters: Vec<Option<String>>) -> Result<(), std::convert::Infallible> {
                crate::enqueue::print_statement(sql, parameters).await
            }
        }
    }
}

fn parse(line: &str) -> Result<(Task<Argument>, Argument, JobOptions), Error> {
    let mut words = line.split(' ');
    let task = task_named(words.next().unwrap_or_default());
    let argument = Argument { script: words.next().map(str::to_owned) };
    Ok((task, argument, words.try_fold(JobOptions::new(), add_option)?))
}

fn add_option(options: JobOptions, word: &str) -> Result<JobOptions, Error> {
    Ok(match option(word) {
        ("key", key) => options.key(key),
        ("idempotency", key) => options.idempotency_key(key),
        ("transaction", "fake" | "autocommit") => options,
        ("unique", choice) => options.unique(choice == "true"),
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
