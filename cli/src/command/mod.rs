//! The commands, a file each.

mod add_subscriber;
mod alter;
mod apply;
mod attempts;
mod auth;
mod backup;
mod balancer;
mod broker;
mod cancel;
mod check;
mod completions;
mod create;
mod decommission;
mod default_subscriber;
mod definitions;
mod delayed;
mod delete_subscriber;
mod demo;
mod describe;
mod disable;
mod dlq;
mod drop;
mod enable;
mod endpoints;
mod explain;
mod filter;
mod forward;
mod import;
mod job;
mod job_change;
mod job_ids;
mod jobs;
mod jobs_by_state;
mod list;
mod list_subscribers;
mod locations;
mod man;
mod message_argument;
mod migrate;
mod move_partition;
mod outbox;
mod pause;
mod poll;
mod positions;
mod postgres_url;
mod proxy_flags;
mod put;
mod resend;
mod resume;
mod retry;
mod scan;
mod security_flags;
mod seek;
mod selector;
mod serving;
mod set_subscriber;
pub(crate) mod shell;
mod skip;
mod standalone;
mod status;
mod stopped;
mod subscribe;
pub(crate) mod subscription_options;
mod truncate_queue;
mod unpause;
mod verify;

use clap::{Parser, Subcommand};

use crate::failure::Failure;

/// HQueue: a persistent message queue that pushes background jobs, webhooks and messages.
///
/// Start a broker with `hqueue standalone`. You write tasks and run workers with an SDK. Their subscriber is named `tasks`, as in
/// `hqueue jobs QUEUE tasks --state dead`.
///
/// Data goes to standard output, everything else to standard error. Exit codes: 0 success; 1 rejected by a broker, or failed; 2
/// usage error, such as an unknown flag, an invalid name or value, or a missing --yes.
#[derive(Debug, Parser)]
#[command(name = "hqueue", bin_name = "hqueue", version, after_help = AFTER_HELP, max_term_width = 120)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    pub(crate) invocation: Invocation,
}

const AFTER_HELP: &str =
    "Positions (--from, --start, --stop, seek): a message id (1700000000000:12), milliseconds since 1970, a time \
(2026-03-29T02:30:00Z), a time ago (-10m), earliest, latest or now.

Durations: 500ms, 1.5s, 1h30m, 7d. Sizes: 4096, 10MB (powers of 1000), 10MiB (powers of 1024).

Environment: HQUEUE_CONNECT (the default for --connect), HQUEUE_LOG (log filter, such as debug), HQUEUE_LOG_FORMAT (text or json).";

// The last three work on all the commands, so `main` runs them.
#[derive(Debug, Subcommand)]
#[expect(clippy::large_enum_variant, reason = "there is one per process")]
pub(crate) enum Invocation {
    #[command(flatten)]
    Command(Command),
    Shell(shell::Shell),
    Completions(completions::Completions),
    Man(man::Man),
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    Demo(demo::Demo),
    Standalone(standalone::Standalone),
    Broker(Box<broker::Broker>),
    Put(put::Put),
    Scan(scan::Scan),
    Import(import::Import),
    Subscribe(subscribe::Subscribe),
    Poll(poll::Poll),
    Delayed(delayed::Delayed),
    Status(status::Status),
    Create(create::Create),
    List(list::List),
    Describe(describe::Describe),
    Alter(alter::Alter),
    Definitions(definitions::Definitions),
    Apply(apply::Apply),
    Disable(disable::Disable),
    Enable(enable::Enable),
    Drop(drop::Drop),
    #[command(name = "truncate_queue")]
    TruncateQueue(truncate_queue::TruncateQueue),
    #[command(name = "add_subscriber")]
    AddSubscriber(Box<add_subscriber::AddSubscriber>),
    #[command(name = "set_subscriber")]
    SetSubscriber(Box<set_subscriber::SetSubscriber>),
    #[command(name = "delete_subscriber")]
    DeleteSubscriber(delete_subscriber::DeleteSubscriber),
    #[command(name = "list_subscribers")]
    ListSubscribers(list_subscribers::ListSubscribers),
    Check(check::Check),
    Pause(pause::Pause),
    Unpause(unpause::Unpause),
    Resume(resume::Resume),
    Seek(seek::Seek),
    Skip(skip::Skip),
    Dlq(Box<dlq::Dlq>),
    Explain(explain::Explain),
    Job(job::Job),
    Jobs(jobs::Jobs),
    Cancel(cancel::Cancel),
    Retry(retry::Retry),
    Attempts(Box<attempts::Attempts>),
    Resend(resend::Resend),
    Locations(locations::Locations),
    Move(move_partition::Move),
    Balancer(balancer::Balancer),
    Decommission(decommission::Decommission),
    Outbox(outbox::Outbox),
    Auth(auth::Auth),
    Backup(backup::Backup),
    Verify(verify::Verify),
    Migrate(Box<migrate::Migrate>),
}

impl Invocation {
    /// From which level on log lines are written, unless the user says otherwise.
    pub(crate) fn default_log(&self) -> &'static str {
        match self {
            Self::Command(Command::Standalone(_) | Command::Broker(_)) => "info",
            // The command itself reports what cannot be printed or forwarded.
            Self::Command(Command::Subscribe(_)) => "warn,hqueue::subscriber::service=error",
            // The commands report damaged messages and failed puts themselves.
            _ => "warn,hqueue::damage=error,hqueue::dropped=error",
        }
    }

    pub(crate) const fn is_broker(&self) -> bool {
        matches!(self, Self::Command(Command::Standalone(_) | Command::Broker(_)))
    }
}

impl Command {
    /// It ends in order on SIGINT and SIGTERM by itself; others are just left.
    pub(crate) const fn handles_signals(&self) -> bool {
        matches!(self, Self::Subscribe(_))
    }

    pub(crate) async fn run(self) -> Result<(), Failure> {
        match self {
            Self::Demo(command) => command.run().await,
            Self::Standalone(command) => command.run().await,
            Self::Broker(command) => command.run().await,
            Self::Put(command) => command.run().await,
            Self::Scan(command) => command.run().await,
            Self::Import(command) => command.run().await,
            Self::Subscribe(command) => command.run().await,
            Self::Poll(command) => command.run().await,
            Self::Delayed(command) => command.run().await,
            Self::Status(command) => command.run().await,
            Self::Create(command) => command.run().await,
            Self::List(command) => command.run().await,
            Self::Describe(command) => command.run().await,
            Self::Alter(command) => command.run().await,
            Self::Definitions(command) => command.run().await,
            Self::Apply(command) => command.run().await,
            Self::Disable(command) => command.run().await,
            Self::Enable(command) => command.run().await,
            Self::Drop(command) => command.run().await,
            Self::TruncateQueue(command) => command.run().await,
            Self::AddSubscriber(command) => command.run().await,
            Self::SetSubscriber(command) => command.run().await,
            Self::DeleteSubscriber(command) => command.run().await,
            Self::ListSubscribers(command) => command.run().await,
            Self::Check(command) => command.run().await,
            Self::Pause(command) => command.run().await,
            Self::Unpause(command) => command.run().await,
            Self::Resume(command) => command.run().await,
            Self::Seek(command) => command.run().await,
            Self::Job(command) => command.run().await,
            Self::Jobs(command) => command.run().await,
            Self::Cancel(command) => command.run().await,
            Self::Retry(command) => command.run().await,
            Self::Attempts(command) => command.run().await,
            Self::Resend(command) => command.run().await,
            Self::Skip(command) => command.run().await,
            Self::Dlq(command) => command.run().await,
            Self::Explain(command) => command.run().await,
            Self::Locations(command) => command.run().await,
            Self::Move(command) => command.run().await,
            Self::Balancer(command) => command.run().await,
            Self::Decommission(command) => command.run().await,
            Self::Outbox(command) => command.run().await,
            Self::Auth(command) => command.run(),
            Self::Backup(command) => command.run().await,
            Self::Verify(command) => command.run(),
            Self::Migrate(command) => command.run().await,
        }
    }
}

/// `KEY=VALUE` of a flag.
fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("expected KEY=VALUE".to_owned()),
    }
}
