//! `hqueue apply`

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use hqueue::{Admin, ErrorCode};
use hqueue_json::definition::{Applied, Change, Definition, Difference, Kept, ScheduleName, Settings, text};
use hqueue_protocol::rpc;
use hqueue_protocol::values::boolean;
use parking_lot::Mutex;
use serde_json::json;

use crate::confirm::{Confirm, done};
use crate::connection::Connection;
use crate::definitions::{self, QueueEntry, inline, list_schedules};
use crate::failure::Failure;
use crate::output::print_json;
use crate::progress;
use crate::stderr::{note, warn};
use crate::stdout::stdout;
use crate::text_file::TextFile;
use crate::values::cron_warning;

const MAX_FILE_MIB: u64 = 256;
/// A broker runs the commands of one connection in order, so each queue in progress needs its own.
const CONCURRENT_QUEUES: usize = 8;
/// A queue's subscribers and schedules are sent in parts of about this size, because a broker limits the size of a command.
const PART_BYTES: usize = 32 << 10;
/// One call can create thousands of partitions. The broker has a shorter timeout for each of its steps.
const CALL_TIMEOUT: Duration = Duration::from_secs(1800);

/// Make queues, subscribers and schedules match a definitions file.
///
/// It validates the whole file, prints the differences, and then makes them. What the file leaves out stays as it is, and no position
/// moves, so the command can be repeated. If messages can be lost, skipped, rejected or reordered, it asks for confirmation.
#[derive(Args, Debug)]
pub(crate) struct Apply {
    /// A TOML file as printed by `hqueue definitions`, or - for standard input.
    file: PathBuf,
    /// Print the differences and what the broker has beyond the file, and change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
}

impl Apply {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let file = TextFile::read(&self.file, MAX_FILE_MIB)?;
        let queues = definitions::read(&file, self.file.parent().unwrap_or(&self.file))?;
        if queues.is_empty() {
            warn(format_args!("{} defines no queue", file.name));
        }
        let admin = self.connection.open().await?.admin();
        let existing = admin.list_queues().await?;
        warn_about_case(existing.iter().map(|queue| &queue.name), queues.keys());
        let applier = Applier {
            file: &file,
            connection: &self.connection,
            idle: Mutex::new(vec![admin.clone()]),
            is_dry_run: self.dry_run,
        };

        let plans = stream::iter(&queues).map(|(name, queue)| applier.call(name, queue, &queue.definition, None));
        let plans: Vec<Applied> = plans.buffered(CONCURRENT_QUEUES).try_collect().await?;
        let is_known = |name: &String| queues.contains_key(name) || existing.iter().any(|queue| queue.name == *name);
        if let Some(name) = plans.iter().flat_map(|plan| &plan.changes).filter_map(notify_target).find(|name| !is_known(name)) {
            return Err(Failure::Usage(format!(
                "{}: there is no queue {name:?} to notify, in the file or on the broker",
                file.name
            )));
        }
        for ((name, queue), plan) in queues.iter().zip(&plans) {
            print_notices(name, &queue.definition, plan);
        }
        let changes: Vec<&Change> = plans.iter().flat_map(|plan| &plan.changes).collect();
        let undefined = undefined_queues(existing.into_iter().map(|queue| queue.name), &queues);
        let kept: Vec<&Kept> = plans.iter().flat_map(|plan| &plan.kept).chain(&undefined).collect();
        if !self.connection.is_json() {
            // With `| head`, the command must not end here as a success.
            print_changes(&changes)
                .and_then(|()| if self.dry_run { print_kept(&kept) } else { Ok(()) })
                .or_else(|error| if error.kind() == io::ErrorKind::BrokenPipe { Ok(()) } else { Err(error) })?;
        }
        if !self.dry_run && !changes.is_empty() {
            let risky: Vec<_> = changes.iter().filter(|change| !change.consequences.is_empty()).collect();
            if let Some((first, rest)) = risky.split_first() {
                let more = if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
                let first = subject(&first.queue, first.subscriber.as_deref(), first.schedule.as_ref());
                self.confirm.ask(&format!("can lose, skip, reject or reorder messages of {first}{more}"))?;
            }
            applier.execute(&queues, &plans).await?;
            done(format_args!("applied {}", file.name));
        }
        if self.connection.is_json() {
            print_json(&json!({"dry_run": self.dry_run, "changes": changes, "kept": kept}))
        } else {
            Ok(())
        }
    }
}

/// The broker's notices include the warnings about cron expressions, which are printed as `put` prints them.
fn print_notices(queue: &str, definition: &Definition, plan: &Applied) {
    let expressions: BTreeSet<_> = definition.schedules.iter().filter_map(|schedule| schedule.get("cron")?.as_str()).collect();
    let warnings: BTreeSet<_> = expressions.into_iter().filter_map(cron_warning).collect();
    for warning in &warnings {
        warn(format_args!("queue {queue}: {warning}"));
    }
    for notice in plan.notices.iter().filter(|notice| !warnings.contains(*notice)) {
        note(format_args!("queue {queue}: {notice}"));
    }
}

struct Applier<'a> {
    file: &'a TextFile,
    connection: &'a Connection,
    idle: Mutex<Vec<Admin>>,
    is_dry_run: bool,
}

impl Applier<'_> {
    /// After a failure, the queues in progress are finished and no other is started.
    async fn execute(&self, queues: &BTreeMap<String, QueueEntry>, plans: &[Applied]) -> Result<(), Failure> {
        let changed: Vec<_> = queues.iter().zip(plans).filter(|(_, plan)| !plan.changes.is_empty()).collect();
        self.create_notified(&changed).await?;
        let total = changed.len();
        let (bar, failure) = (&progress::messages(Some(total as u64), "queues"), &Mutex::new(None));
        stream::iter(changed.into_iter().take_while(|_| failure.lock().is_none()))
            .for_each_concurrent(CONCURRENT_QUEUES, |((name, queue), plan)| async move {
                match self.call(name, queue, &queue.definition, Some(plan)).await {
                    Ok(_) => bar.inc(1),
                    Err(error) => _ = failure.lock().get_or_insert(error),
                }
            })
            .await;
        let applied = bar.position();
        bar.finish_and_clear();
        let Some(failure) = failure.lock().take() else { return Ok(()) };
        Err(Failure::failed(format!("{failure}\n{applied} of {total} queues are done; repeat the command to apply the rest")))
    }

    /// Creates the new queues that `notify` options name, because those have to exist first. Their own subscribers are added later,
    /// so two queues can notify each other.
    async fn create_notified(&self, changed: &[((&String, &QueueEntry), &Applied)]) -> Result<(), Failure> {
        let notified: BTreeSet<String> = changed.iter().flat_map(|(_, plan)| &plan.changes).filter_map(notify_target).collect();
        for ((name, queue), plan) in changed {
            if notified.contains(*name) && plan.changes.iter().any(creates_queue) {
                let Definition { settings, schedules, .. } = &queue.definition;
                let alone = Definition { settings: settings.clone(), schedules: schedules.clone(), ..Definition::default() };
                self.call(name, queue, &alone, Some(plan)).await?;
            }
        }
        Ok(())
    }

    /// Applies `definition`, which is all or part of the queue's. Without an `accepted` plan, this is a dry run.
    async fn call(
        &self,
        name: &str,
        queue: &QueueEntry,
        definition: &Definition,
        accepted: Option<&Applied>,
    ) -> Result<Applied, Failure> {
        let idle = self.idle.lock().pop();
        let admin = match idle {
            Some(admin) => admin,
            None => self.connection.make().await?.admin(),
        };
        let changes = accepted.map_or(&[][..], |plan| &plan.changes);
        let mut confirmed = changes.iter().any(|change| !change.consequences.is_empty());
        let mut all = Applied::default();
        let mut earlier_schedules = 0;
        let mut parts = parts(definition);
        if changes.iter().any(|change| change.schedule.is_some()) && disable_last(&mut parts) {
            // Disabling a queue that an earlier part has just created needs no confirmation.
            confirmed |= changes.iter().any(creates_queue);
        }
        for (index, part) in parts.into_iter().enumerate() {
            let definition = serde_json::to_string(&part)?;
            let args = rpc::ApplyDefinitionArgs { queue_name: name.into(), definition, dry_run: accepted.is_none(), confirmed };
            let json = match accepted {
                Some(_) => admin.call_within::<rpc::ApplyDefinition>(&args, CALL_TIMEOUT).await,
                None => admin.call::<rpc::ApplyDefinition>(&args).await,
            };
            let json = json.map_err(|error| Failure::failed(format!("queue {name}: {}", Failure::from(error))))?;
            let Applied { changes, kept, mut notices, invalid } = serde_json::from_str(&json)?;
            if let Some(mut invalid) = invalid {
                invalid.schedule = invalid.schedule.map(|index| index + earlier_schedules);
                return Err(Failure::Usage(self.file.at(queue.offset_of(&invalid), &invalid.reason)));
            }
            earlier_schedules += part.schedules.len();
            // Every part repeats the queue's own settings.
            all.changes.extend(
                changes.into_iter().filter(|change| index == 0 || change.subscriber.is_some() || change.schedule.is_some()),
            );
            let is_news = |kept: &Kept| match &kept.subscriber {
                // A part leaves out the subscribers of the other parts.
                Some(subscriber) if queue.definition.subscribers.contains_key(subscriber) => !kept.settings.is_empty(),
                _ => index == 0,
            };
            all.kept.extend(kept.into_iter().filter(is_news));
            notices.retain(|notice| !all.notices.contains(notice));
            all.notices.extend(notices);
        }
        if self.is_dry_run {
            match list_schedules(&admin, name).await {
                Ok(stored) => {
                    let kept = |schedule| Kept { queue: name.to_owned(), subscriber: None, schedule, settings: Settings::new() };
                    all.kept.extend(stored.into_keys().filter(|found| !queue.schedule_names.contains(found)).map(Some).map(kept));
                }
                Err(error) if error.code() == Some(ErrorCode::NotFound) => {}
                Err(error) => all.notices.push(format!("the schedules that are kept cannot be listed: {error}")),
            }
        }
        self.idle.lock().push(admin);
        Ok(all)
    }
}

/// The queue that a subscriber starts to notify.
fn notify_target(change: &Change) -> Option<String> {
    text(&change.settings.get("notify")?.new).ok().filter(|name| !name.is_empty())
}

const fn creates_queue(change: &Change) -> bool {
    change.new && change.subscriber.is_none() && change.schedule.is_none()
}

/// Splits the subscribers and then the schedules into at least one part.
fn parts(definition: &Definition) -> Vec<Definition> {
    let empty = || Definition { settings: definition.settings.clone(), ..Definition::default() };
    let subscribers = definition.subscribers.iter().map(|(name, settings)| (Some(name), settings));
    let mut parts = Vec::new();
    let mut part = empty();
    let mut bytes = 0;
    for (subscriber, settings) in subscribers.chain(definition.schedules.iter().map(|settings| (None, settings))) {
        if bytes >= PART_BYTES {
            parts.push(std::mem::replace(&mut part, empty()));
            bytes = 0;
        }
        bytes += json!(settings).to_string().len().max(PART_BYTES / 100);
        match subscriber {
            Some(name) => part.subscribers.extend([(name.clone(), settings.clone())]),
            None => part.schedules.push(settings.clone()),
        }
    }
    parts.push(part);
    parts
}

/// A disabled queue takes no schedules, so only the last part may disable it. Returns whether that has changed a part.
fn disable_last(parts: &mut [Definition]) -> bool {
    let mut is_changed = false;
    for part in parts.iter_mut().rev().skip(1) {
        if part.settings.get("disabled").is_some_and(|value| text(value).and_then(|text| boolean(&text)) == Ok(true)) {
            part.settings.remove("disabled");
            is_changed = true;
        }
    }
    is_changed
}

/// Settings ignore letter case, but names do not.
fn warn_about_case<'a>(existing: impl Iterator<Item = &'a String>, defined: impl Iterator<Item = &'a String>) {
    let mut known: BTreeMap<_, _> = existing.map(|name| (name.to_lowercase(), name)).collect();
    for name in defined {
        if let Some(other) = known.insert(name.to_lowercase(), name).filter(|other| *other != name) {
            warn(format_args!("{name} and {other} are different queues, because names are case-sensitive"));
        }
    }
}

/// A dead-letter queue belongs to its queue.
fn undefined_queues(existing: impl Iterator<Item = String>, defined: &BTreeMap<String, QueueEntry>) -> Vec<Kept> {
    let undefined = existing.filter(|name| !defined.contains_key(name) && !name.ends_with(".dlq"));
    undefined.map(|queue| Kept { queue, subscriber: None, schedule: None, settings: Settings::new() }).collect()
}

fn subject(queue: &str, subscriber: Option<&str>, schedule: Option<&ScheduleName>) -> String {
    match (subscriber, schedule) {
        (Some(name), _) => format!("subscriber {queue}/{name}"),
        (_, Some(name)) => format!("schedule {queue}/{name}"),
        _ => format!("queue {queue}"),
    }
}

fn print_changes(changes: &[&Change]) -> io::Result<()> {
    let mut out = stdout();
    for change in changes {
        writeln!(
            out,
            "{} {}",
            if change.new { "create" } else { "change" },
            subject(&change.queue, change.subscriber.as_deref(), change.schedule.as_ref())
        )?;
        for (name, Difference { old, new }) in &change.settings {
            if change.new || old.is_null() {
                writeln!(out, "  {name} = {}", inline(new))?;
            } else if new.is_null() {
                writeln!(out, "  {name}: {} is removed", inline(old))?;
            } else if old == new {
                writeln!(out, "  {name}: the secret changes")?;
            } else {
                writeln!(out, "  {name}: {} -> {}", inline(old), inline(new))?;
            }
        }
        change.consequences.iter().try_for_each(|sentence| writeln!(out, "  ! {sentence}"))?;
    }
    if changes.is_empty() { writeln!(out, "no changes") } else { Ok(()) }
}

fn print_kept(kept: &[&Kept]) -> io::Result<()> {
    let mut out = stdout();
    for Kept { queue, subscriber, schedule, settings } in kept {
        let what = if settings.is_empty() { "" } else { "settings of " };
        writeln!(out, "keep {what}{}, which the file leaves out", subject(queue, subscriber.as_deref(), schedule.as_ref()))?;
        settings.iter().try_for_each(|(name, value)| writeln!(out, "  {name} = {}", inline(value)))?;
    }
    Ok(())
}
