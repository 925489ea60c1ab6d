//! Reads a definitions file, and remembers where each setting is written.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::path::Path;

use hqueue_json::definition::{Definition, InvalidSetting, ScheduleName, Settings, bytes, setting_name, text};
use hqueue_protocol::text::{is_keyword, nearest};
use hqueue_protocol::values::is_odd_topic;
use serde_json::Value;
use toml::Spanned;
use toml::de::{DeString, DeTable, DeValue};

use super::references;
use crate::failure::Failure;
use crate::stderr::{one_line, warn};
use crate::text_file::TextFile;
use crate::typography::is_invisible;
use crate::values;

type Key<'a> = Spanned<DeString<'a>>;

#[derive(Default)]
pub(crate) struct QueueEntry {
    pub(crate) definition: Definition,
    /// The byte offset of each table and setting, by subscriber and setting.
    offsets: BTreeMap<(Option<String>, Option<String>), usize>,
    /// The same for each schedule, by setting.
    schedule_offsets: Vec<BTreeMap<Option<String>, usize>>,
    pub(crate) schedule_names: BTreeSet<ScheduleName>,
}

impl QueueEntry {
    /// Where the setting is written, or else its table.
    pub(crate) fn offset_of(&self, InvalidSetting { subscriber, schedule, setting, .. }: &InvalidSetting) -> usize {
        if let Some(offsets) = schedule.and_then(|index| self.schedule_offsets.get(index)) {
            return offsets.get(setting).or(offsets.get(&None)).copied().unwrap_or(0);
        }
        [setting.clone(), None]
            .into_iter()
            .find_map(|setting| self.offsets.get(&(subscriber.clone(), setting)))
            .copied()
            .unwrap_or(0)
    }
}

/// Returns the queues by name, with their secrets resolved from `directory`.
pub(crate) fn read(file: &TextFile, directory: &Path) -> Result<BTreeMap<String, QueueEntry>, Failure> {
    let (reader, mut queues) = (Reader { file, directory }, BTreeMap::<String, QueueEntry>::new());
    let root = DeTable::parse(&file.text).map_err(|error| file.invalid_toml(&error))?;
    if root.get_ref().is_empty() {
        return Err(Failure::usage(format!("{} is empty; a definition starts with [queues.NAME]", file.name)));
    }
    for (key, value) in root.get_ref() {
        if !is_keyword(key.get_ref(), "queues") {
            return Err(reader.error(key, "unknown key; a definition starts with [queues.NAME]"));
        }
        for (key, value) in reader.table(key, value, "queues.NAME")? {
            let name = values::new_queue(key.get_ref()).map_err(|why| reader.error(key, why))?;
            let queue = queues.entry(name).or_default();
            queue.offsets.insert((None, None), key.span().start);
            reader.queue(queue, reader.table(key, value, "queues.NAME")?)?;
        }
    }
    Ok(queues)
}

struct Reader<'a> {
    file: &'a TextFile,
    directory: &'a Path,
}

impl Reader<'_> {
    fn queue(&self, queue: &mut QueueEntry, table: &DeTable<'_>) -> Result<(), Failure> {
        const FORM: &str = "queues.QUEUE.subscribers.NAME";
        for (key, value) in table {
            if is_keyword(key.get_ref(), "schedules") {
                self.schedules(queue, key, value.get_ref())?;
                continue;
            }
            if !is_keyword(key.get_ref(), "subscribers") {
                if value.get_ref().is_table() && nearest(key.get_ref(), ["configuration", "subscribers"]) == Some("subscribers") {
                    return Err(self.error(key, format_args!("expected [{FORM}]; a name that contains a dot needs quotes")));
                }
                self.setting(queue, None, key, value.get_ref())?;
                continue;
            }
            for (key, value) in self.table(key, value, FORM)? {
                let name = values::subscriber(key.get_ref()).map_err(|why| self.error(key, why))?;
                queue.offsets.insert((Some(name.clone()), None), key.span().start);
                queue.definition.subscribers.entry(name.clone()).or_default();
                for (key, value) in self.table(key, value, FORM)? {
                    self.setting(queue, Some(name.clone()), key, value.get_ref())?;
                }
            }
        }
        Ok(())
    }

    fn schedules(&self, queue: &mut QueueEntry, key: &Key<'_>, value: &DeValue<'_>) -> Result<(), Failure> {
        let expected = || self.error(key, "expected tables written as [[queues.QUEUE.schedules]], each with a name");
        for table in value.as_array().ok_or_else(expected)?.iter() {
            let start = table.span().start;
            let mut offsets = BTreeMap::from([(None, start)]);
            let mut settings = Settings::new();
            for (key, value) in table.get_ref().as_table().ok_or_else(expected)? {
                let name = setting_name(key.get_ref());
                offsets.insert(Some(name.clone()), key.span().start);
                if settings.insert(name, to_json(value.get_ref())).is_some() {
                    return Err(self.error(key, "it is set twice"));
                }
            }
            // The broker reports a name or a key that is missing or invalid.
            let name = settings.get("name").and_then(|name| text(name).ok());
            let owner = settings.get("key").map_or(Some(Vec::new()), |key| bytes(key).ok());
            if let Some(name) = name.zip(owner).map(|(name, key)| ScheduleName::new(name, &key))
                && !queue.schedule_names.insert(name.clone())
            {
                return Err(Failure::Usage(self.file.at(start, format!("the schedule {name} is defined twice"))));
            }
            queue.schedule_offsets.push(offsets);
            queue.definition.schedules.push(settings);
        }
        Ok(())
    }

    fn setting(
        &self,
        queue: &mut QueueEntry,
        subscriber: Option<String>,
        key: &Key<'_>,
        value: &DeValue<'_>,
    ) -> Result<(), Failure> {
        let name = setting_name(key.get_ref());
        if queue.offsets.insert((subscriber.clone(), Some(name.clone())), key.span().start).is_some() {
            return Err(self.error(key, "it is set twice"));
        }
        let value = references::resolve(&name, to_json(value), self.directory).map_err(|why| self.error(key, why))?;
        if matches!(&*name, "topics" | "topic-prefixes" | "match") {
            self.check_literal(key, &value);
        }
        let Definition { settings, subscribers, .. } = &mut queue.definition;
        subscriber.map_or(settings, |subscriber| subscribers.entry(subscriber).or_default()).insert(name, value);
        Ok(())
    }

    /// Warns about a filter that looks like a list or a pattern, or has stray spaces.
    fn check_literal(&self, key: &Key<'_>, value: &Value) {
        match value {
            Value::Array(items) => items.iter().for_each(|item| self.check_literal(key, item)),
            Value::Object(entries) => entries.values().for_each(|item| self.check_literal(key, item)),
            Value::String(text) if is_odd_topic(text) || text.contains(is_invisible) => {
                warn(self.error(key, format_args!("{text:?} is matched literally, including commas, asterisks and spaces")));
            }
            _ => {}
        }
    }

    fn table<'v, 'i>(&self, key: &Key<'_>, value: &'v Spanned<DeValue<'i>>, form: &str) -> Result<&'v DeTable<'i>, Failure> {
        value.get_ref().as_table().ok_or_else(|| self.error(key, format_args!("expected a table, written as [{form}]")))
    }

    fn error(&self, key: &Key<'_>, reason: impl Display) -> Failure {
        Failure::Usage(self.file.at(key.span().start, one_line(format_args!("{}: {reason}", key.get_ref()))))
    }
}

/// Fractions and times keep their text, which the parser of their setting then judges.
fn to_json(value: &DeValue<'_>) -> Value {
    match value {
        DeValue::String(text) => text.to_string().into(),
        DeValue::Integer(number) => {
            i64::from_str_radix(number.as_str(), number.radix()).map_or_else(|_| number.to_string().into(), Value::from)
        }
        DeValue::Float(number) => number.as_str().into(),
        DeValue::Boolean(value) => (*value).into(),
        DeValue::Datetime(time) => time.to_string().into(),
        DeValue::Array(items) => items.iter().map(|item| to_json(item.get_ref())).collect(),
        DeValue::Table(entries) => {
            entries.iter().map(|(key, value)| (key.get_ref().to_string(), to_json(value.get_ref()))).collect()
        }
    }
}
