//! A subscriber's settings in a definition, and the commands that bring them about.

use std::collections::{BTreeMap, BTreeSet};

use hqueue_json::definition::{Difference, MASK, Settings};
use hqueue_metadata::{OPTIONS, OnPoison, SubscriberRecord, SubscriptionConfig, check_topics};
use hqueue_protocol::generated::{TFilter, TSubscriberChanges, TSubscriberSpec};
use hqueue_protocol::text::trim;
use hqueue_protocol::values;
use serde_json::{Value, json};

use super::settings::{Given, PlanError, bytes, bytes_value, differences, list, number, settings, table, text};
use crate::api::admin::subscriber_endpoints::SubscriberEndpoints;
use crate::api::subscribers::defaults::default_options;
use crate::api::subscribers::filters;
use crate::api::subscribers::notify_target::NotifyTarget;
use crate::api::subscribers::positions::parse_position;
use crate::catalog::Queue;
use crate::memory::limit;
use crate::peer::Router;
use crate::peer::calls::Narrowing;
use crate::refusal::Refusal;
use crate::webhook::{FixedHeaders, HEADERS_OPTION, Secrets};

/// What is stored about a subscriber.
#[derive(Clone)]
pub(super) struct Subscriber {
    record: SubscriberRecord,
    /// `None` if they are lost.
    secrets: Option<Secrets>,
    /// Its consumers have chosen its topics and partitions, and may choose others.
    is_from_consumer: bool,
}

impl Subscriber {
    /// Where a consumer has overridden the operator's topics, this has the operator's.
    pub(super) fn new(stored: SubscriberRecord, secrets: Option<Secrets>) -> Self {
        let mut chosen = stored.clone();
        if stored.addresses.is_empty() {
            chosen.set_consumer_topics(&[]);
            chosen.partitions = stored.consumer_partitions(&[]);
        }
        let reads_all = |record: &SubscriberRecord| record.topics.is_empty() && record.partitions.is_empty();
        let is_from_consumer = reads_all(&chosen) && !reads_all(&stored);
        Self { record: if is_from_consumer { stored } else { chosen }, secrets, is_from_consumer }
    }

    fn with_defaults(name: &str, addresses: &[String]) -> Self {
        let record = SubscriberRecord { options: default_options(false, name, addresses), ..Default::default() };
        Self { record, secrets: Some(Secrets::default()), is_from_consumer: false }
    }

    /// The settings that it would have if a definition named none but its addresses.
    pub(super) fn defaults(&self, name: &str) -> Settings {
        Self::with_defaults(name, &self.record.addresses).settings()
    }

    pub(super) fn settings(&self) -> Settings {
        let Self { record, secrets, is_from_consumer } = self;
        let masked =
            |is_empty: fn(&Secrets) -> bool| if secrets.as_ref().is_some_and(is_empty) { json!([]) } else { json!(MASK) };
        let options = OPTIONS.iter().filter_map(|option| {
            // An option that is unset behaves like its first keyword.
            let text =
                (option.values.get)(&record.options).or_else(|| option.values.keywords.first().map(|word| (*word).to_owned()))?;
            // A queue can have a name such as 007.
            let number = text.parse::<i64>().ok().filter(|number| number.to_string() == text);
            Some((option.name, number.map_or_else(|| json!(text), Value::from)))
        });
        settings(options.chain([
            ("addresses", json!(record.displayed_addresses())),
            ("topics", BTreeSet::from_iter(&record.topics).into_iter().map(|topic| bytes_value(topic)).collect()),
            ("topic-prefixes", record.options.filter.topic_prefixes.iter().map(|prefix| bytes_value(prefix)).collect()),
            ("match", record.options.filter.headers.iter().map(|(name, value)| (name.clone(), bytes_value(value))).collect()),
            ("partitions", json!(record.partitions)),
            ("secrets", masked(|secrets| secrets.record.signing.is_empty())),
            ("headers", masked(|secrets| secrets.headers.is_empty())),
            ("paused", json!(record.paused)),
            ("from-consumer", json!(is_from_consumer.then_some(true))),
        ]))
    }
}

pub(super) struct SubscriberPlan {
    pub(super) is_new: bool,
    old: Subscriber,
    new: Subscriber,
    from: Option<String>,
    /// These three are as they were given, with their secrets.
    addresses: Option<Vec<String>>,
    signing: Option<Vec<String>>,
    headers: Option<String>,
    /// The definition names other topics or partitions than its consumers have chosen, and theirs stay.
    pub(super) yields_to_consumers: bool,
    /// The stored settings that the definition leaves out.
    pub(super) kept: Settings,
}

impl SubscriberPlan {
    pub(super) fn new(
        name: &str,
        stored: Option<Subscriber>,
        settings: Settings,
        partitions: i16,
        endpoints: &SubscriberEndpoints,
    ) -> Result<Self, PlanError> {
        let is_new = stored.is_none();
        let mut given = Given::new(settings)?;
        let secrets = stored.as_ref().and_then(|stored| stored.secrets.clone()).unwrap_or_default();
        let known = stored.as_ref().map(|stored| stored.record.clone()).unwrap_or_default();
        let from =
            given.parse("from", |text| parse_position(text).map(|_| text.to_owned()).map_err(|error| error.to_string()))?;
        let addresses = given.take("addresses", |value| {
            let addresses = list(value, |address| Ok(trim(&text(address)?).to_owned()))?;
            endpoints.redact(&addresses, &known, &secrets.record).map(|_| addresses).map_err(|error| error.to_string())
        })?;
        let old = stored.unwrap_or_else(|| Subscriber::with_defaults(name, addresses.as_deref().unwrap_or_default()));
        let mut plan = Self {
            is_new,
            new: old.clone(),
            old,
            from,
            addresses,
            signing: given.take("secrets", |value| unless_masked(value, secrets.record.signing.is_empty()))?.flatten(),
            headers: given
                .take("headers", |value| unless_masked(value, secrets.headers.is_empty()))?
                .flatten()
                .map(|all| all.join("\n")),
            yields_to_consumers: false,
            kept: Settings::new(),
        };
        plan.read_selection(&mut given, partitions)?;
        let Subscriber { record, secrets, .. } = &mut plan.new;
        record.paused = given.parse("paused", values::boolean)?.unwrap_or(record.paused);
        let mut named = BTreeMap::new();
        for option in OPTIONS {
            given.parse(option.name, |text| {
                named.insert(option.name.to_owned(), text.to_owned());
                option.values.apply(&mut SubscriptionConfig::default(), text).map_err(|wanted| format!("expected {wanted}"))
            })?;
        }
        let omitted = given.finish()?;
        record.options.apply(&named).map_err(Refusal::invalid)?;
        let headers =
            plan.headers.as_deref().map(FixedHeaders::parse).transpose().map_err(|why| PlanError::invalid("headers", why))?;
        if plan.addresses.is_some() || plan.signing.is_some() || headers.is_some() {
            *secrets = endpoints.resolve(secrets.as_ref(), record, plan.addresses.clone(), plan.signing.clone(), headers)?;
        }
        record.check_destinations().map_err(Refusal::invalid)?;
        if !is_new {
            plan.kept = omitted.kept(plan.new.settings(), &plan.new.defaults(name));
        }
        Ok(plan)
    }

    /// Reads the settings that select messages.
    fn read_selection(&mut self, given: &mut Given, count: i16) -> Result<(), PlanError> {
        let topics = given.take("topics", |value| check_topics(list(value, bytes)?))?;
        limit::check_filter(topics.as_deref())?;
        let partitions = given.take("partitions", |value| list(value, |partition| number(&text(partition)?, 0, count - 1)))?;
        let partitions = partitions.map(|all| Vec::from_iter(BTreeSet::from_iter(all)));
        let is_from_consumer = given.parse("from-consumer", values::boolean)?;
        let (old, new) = (&self.old, &mut self.new);
        let filter = &mut new.record.options.filter;
        let mut change = |changes| {
            filters::changed(filter, Some(changes), false).map(|changed| *filter = changed).map_err(|why| why.to_string())
        };
        given.take("topic-prefixes", |value| change(TFilter::new(list(value, bytes)?, None, None)))?;
        given.take("match", |value| change(TFilter::new(None, table(value, bytes)?, None)))?;
        // As with `add_subscriber`, an empty list leaves the choice to the consumers, unless there is a filter or an address.
        let is_fixed = !filter.is_empty() || self.addresses.as_ref().is_some_and(|all| !all.is_empty());
        let yields = |is_empty: bool| !self.is_new && is_from_consumer.unwrap_or(is_empty && old.is_from_consumer);
        if let Some(topics) = topics.filter(|topics| BTreeSet::from_iter(topics) != BTreeSet::from_iter(&old.record.topics)) {
            if yields(topics.is_empty()) && !is_fixed {
                self.yields_to_consumers = true;
            } else {
                new.record.topics = topics;
            }
        }
        match partitions.filter(|partitions| *partitions != old.record.partitions) {
            Some(partitions) if self.is_new => new.record.partitions = partitions,
            Some(partitions) if yields(partitions.is_empty()) => self.yields_to_consumers = true,
            Some(_) => return Err(PlanError::invalid("partitions", "they cannot be changed once the subscriber exists")),
            None => {}
        }
        new.is_from_consumer |= self.is_new && is_from_consumer == Some(true);
        Ok(())
    }

    pub(super) fn differences(&self) -> BTreeMap<String, Difference> {
        let after = self.new.settings();
        let mut all = differences(self.old.settings(), after.clone());
        let [old, new] = [&self.old, &self.new].map(|subscriber| subscriber.secrets.clone().unwrap_or_default());
        for (name, differs) in [
            ("addresses", old.record.urls != new.record.urls || self.old.record.addresses != self.new.record.addresses),
            ("secrets", old.record.signing != new.record.signing),
            ("headers", (old.headers, old.origins) != (new.headers, new.origins)),
        ] {
            // A changed secret looks the same before and after.
            if let Some(masked) = after.get(name).filter(|_| differs) {
                all.entry(name.to_owned()).or_insert_with(|| Difference { old: masked.clone(), new: masked.clone() });
            }
        }
        all.extend(
            self.from
                .iter()
                .filter(|_| self.is_new)
                .map(|from| ("from".to_owned(), Difference { old: Value::Null, new: json!(from) })),
        );
        all
    }

    /// For a subscriber that exists.
    pub(super) async fn consequences(&self, queue: &Queue, name: &str, router: &Router) -> Vec<String> {
        let old = &self.old.record;
        let new = &self.new.record;
        let mut sentences = Vec::new();
        let sets_filter = new.topics != old.topics || new.options.filter != old.options.filter;
        if let Some(narrowing) = Narrowing::by_operator(queue, name, old, new).filter(|_| sets_filter) {
            sentences.push("Messages that no longer match are skipped, including those that are waiting.".to_owned());
            sentences.extend(narrowing.report(queue, router).await.warning.map(|warning| format!("At present, {warning}.")));
        }
        if (old.options.on_poison, new.options.on_poison) == (OnPoison::Block, OnPoison::DeadLetter) {
            sentences.push("Messages that block a partition become dead letters, and later ones overtake them.".to_owned());
        }
        sentences
    }

    pub(super) fn notify_target(&self) -> Option<NotifyTarget<'_>> {
        NotifyTarget::of_change(&self.old.record.options, &self.new.record.options)
    }

    /// Whether it sets what registered processes choose for themselves.
    pub(super) fn overrides_members(&self) -> bool {
        let (old, new) = (&self.old.record, &self.new.record);
        old.addresses.is_empty()
            && (!new.addresses.is_empty()
                || (!self.is_new && (new.topics != old.topics || new.options.filter != old.options.filter)))
    }

    /// Whether to pause or to unpause it.
    pub(super) fn pause(&self) -> Option<bool> {
        Some(self.new.record.paused).filter(|paused| *paused != self.old.record.paused)
    }

    /// Names only the settings that differ, so that the audit log shows what was changed.
    pub(super) fn changes(&self) -> TSubscriberChanges {
        let differences = self.differences();
        let differs = |name: &str| differences.contains_key(name);
        let mut options = self.new.record.options.texts();
        options.retain(|name, _| differs(name));
        options.extend(self.headers.clone().filter(|_| differs("headers")).map(|lines| (HEADERS_OPTION.to_owned(), lines)));
        // New topics replace the prefixes too, so both are always sent together.
        let (filter, has_new_topics) = (self.new.record.options.filter.clone(), differs("topics") || differs("topic-prefixes"));
        let prefixes = Some(Vec::from_iter(filter.topic_prefixes)).filter(|all| has_new_topics && !all.is_empty());
        let headers = differs("match").then_some(filter.headers);
        TSubscriberChanges {
            filter: (prefixes.is_some() || headers.is_some()).then(|| TFilter::new(prefixes, headers, None)),
            addresses: self.addresses.clone().filter(|_| differs("addresses")),
            topics: has_new_topics.then(|| self.new.record.topics.clone()),
            secrets: self.signing.clone().filter(|_| differs("secrets")),
            options: Some(options),
            reset_options: None,
        }
    }

    pub(super) fn spec(&self, name: &str) -> TSubscriberSpec {
        let TSubscriberChanges { addresses, topics, options, secrets, filter, .. } = self.changes();
        TSubscriberSpec {
            name: Some(name.into()),
            partitions: Some(self.new.record.partitions.clone()),
            start_position: self.from.clone(),
            from_consumer: Some(self.new.is_from_consumer),
            addresses,
            topics,
            options,
            secrets,
            filter,
        }
    }
}

/// Returns `None` for the mask, which keeps what is stored.
fn unless_masked(value: &Value, has_none: bool) -> Result<Option<Vec<String>>, String> {
    match value.as_str() {
        Some(MASK) if has_none => Err(format!("{MASK} keeps the stored value, but this broker has none; supply it")),
        Some(MASK) => Ok(None),
        _ => list(value, text).map(Some),
    }
}
