//! `hqueue delayed`

use std::io::{self, BufWriter, Write};

use clap::{Args, ValueEnum};
use hqueue::{DelayedPut, ErrorCode};
use hqueue_json::{escaped, rfc3339};
use hqueue_protocol::generated::TDelayedPut;
use hqueue_protocol::rpc::{ListDelayed, ListDelayedArgs};

use crate::connection::{Connection, Format};
use crate::failure::Failure;
use crate::stderr::say;
use crate::{progress, values};

const PAGE: u16 = 2000;

/// List or cancel delayed messages.
///
/// `list` prints HANDLE, DUE TIME, PARTITION, MESSAGES, BYTES and TOPIC of each pending put, earliest first. `cancel` fails for a put
/// that was already released or cancelled. To delay a message, use `put --delay` or `put --deliver-at`.
#[derive(Args, Debug)]
pub(crate) struct Delayed {
    #[arg(value_enum)]
    action: Action,
    #[arg(value_parser = values::queue)]
    queue: String,
    /// For cancel: the handles that put or list printed.
    #[arg(value_parser = handle)]
    handles: Vec<String>,
    /// With list, print at most this many puts instead of all.
    #[arg(long, value_name = "N", conflicts_with = "handles", value_parser = values::number::<usize>(0, values::UNLIMITED, ""))]
    limit: Option<usize>,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Action {
    /// Print the pending puts, earliest first.
    List,
    /// Delete puts before they are released.
    Cancel,
}

impl Delayed {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        match (self.action, self.handles.is_empty()) {
            (Action::List, true) => self.list().await,
            (Action::Cancel, false) => self.cancel().await,
            (Action::List, false) => Err(Failure::Usage("list takes no handles".to_owned())),
            (Action::Cancel, true) => Err(Failure::Usage("cancel needs the handle of a delayed put".to_owned())),
        }
    }

    async fn list(self) -> Result<(), Failure> {
        let hqueue = self.connection.open().await?;
        let mut args = ListDelayedArgs { queue_name: self.queue.into(), after_handle: String::new(), limit: PAGE.into() };
        let mut remaining = self.limit.unwrap_or(usize::MAX);
        loop {
            let mut page = hqueue.admin().call::<ListDelayed>(&args).await?;
            page.truncate(remaining);
            remaining -= page.len();
            let next = page.get(usize::from(PAGE) - 1).and_then(|last| last.handle.clone());
            print_page(self.connection.format, page)?;
            let Some(next) = next else { return Ok(()) };
            args.after_handle = next;
        }
    }

    /// A put that is no longer pending does not keep the others from being cancelled.
    async fn cancel(self) -> Result<(), Failure> {
        let hqueue = self.connection.open().await?;
        let bar = progress::messages(Some(self.handles.len() as u64), "cancelled");
        let (mut cancelled, mut errors) = (0, Vec::new());
        for handle in &self.handles {
            match hqueue.admin().cancel_delayed(&self.queue, handle).await {
                Ok(()) => cancelled += 1,
                Err(error) => errors.push(error),
            }
            bar.set_position(cancelled);
            if errors.last().is_some_and(|error| error.code() != Some(ErrorCode::NotFound)) {
                break;
            }
        }
        bar.finish_and_clear();
        let last = errors.pop();
        errors.iter().for_each(|error| say(format_args!("hqueue: {error}")));
        if cancelled > 0 {
            say(format_args!("{cancelled} cancelled"));
        }
        last.map_or(Ok(()), |error| Err(error.into()))
    }
}

fn handle(text: &str) -> Result<String, String> {
    text.parse::<hqueue_storage::delayed::Handle>().map(|handle| handle.to_string()).map_err(|error| error.to_string())
}

fn print_page(format: Format, page: Vec<TDelayedPut>) -> Result<(), Failure> {
    let mut out = BufWriter::new(io::stdout().lock());
    for put in page {
        if format == Format::Json {
            writeln!(out, "{}", serde_json::to_string(&hqueue_json::DelayedPut::from(put))?)?;
        } else {
            let DelayedPut { handle, deliver_at_ms, partition, messages, bytes, topic, .. } = put.into();
            writeln!(out, "{handle}\t{}\t{partition}\t{messages}\t{bytes}\t{}", rfc3339(deliver_at_ms), escaped(&topic))?;
        }
    }
    Ok(out.flush()?)
}
