//! Validates a subscriber's fixed endpoints, and keeps their secrets out of its record.

use std::sync::Arc;

use hqueue_metadata::{
    MAX_SIGNING_SECRETS, MetadataError, MetadataStore, SecretsRecord, SigningSecret, SubscriberRecord, WebhookUrl, is_webhook,
    paths,
};
use hqueue_protocol::dial::split_tls;
use uuid::Uuid;

use crate::api::subscribers::subscriber_records::SubscriberRecords;
use crate::refusal::Refusal;
use crate::webhook::{FixedHeaders, Secrets};

/// The methods that write require the subscriber's lock.
#[derive(Debug)]
pub struct SubscriberEndpoints {
    metadata: MetadataStore,
    records: Arc<SubscriberRecords>,
}

impl SubscriberEndpoints {
    pub const fn new(metadata: MetadataStore, records: Arc<SubscriberRecords>) -> Self {
        Self { metadata, records }
    }

    /// Sets `addresses` and `secrets` in a record that is about to be written, and stores the secrets. `None` keeps what it has.
    pub async fn prepare(
        &self,
        queue: &str,
        name: &str,
        record: &mut SubscriberRecord,
        addresses: Option<Vec<String>>,
        signing: Option<Vec<String>>,
        headers: Option<FixedHeaders>,
    ) -> Result<(), Refusal> {
        let Some(secrets) = self.check(queue, name, record, addresses, signing, headers).await? else { return Ok(()) };
        record.secrets = (secrets != Secrets::default()).then(Uuid::new_v4);
        if let Some(id) = record.secrets {
            self.metadata.create(&paths::subscriber_secrets(queue, name, id), &secrets).await?;
        }
        Ok(())
    }

    /// Like [`prepare`](Self::prepare), but stores nothing. Returns the secrets if they change.
    pub(super) async fn check(
        &self,
        queue: &str,
        name: &str,
        record: &mut SubscriberRecord,
        addresses: Option<Vec<String>>,
        signing: Option<Vec<String>>,
        headers: Option<FixedHeaders>,
    ) -> Result<Option<Secrets>, Refusal> {
        if addresses.is_none() && signing.is_none() && headers.is_none() {
            return record.check_destinations().map(|()| None).map_err(Refusal::invalid);
        }
        let old = self.read(queue, name, record.secrets).await?;
        let resolved = self.resolve(old.as_ref(), record, addresses, signing, headers)?;
        Ok(resolved.filter(|new| old.as_ref() != Some(new)))
    }

    /// Validates a change, sets the record's addresses and returns its secrets, without storing anything. Lost secrets are `None`.
    pub(super) fn resolve(
        &self,
        old: Option<&Secrets>,
        record: &mut SubscriberRecord,
        addresses: Option<Vec<String>>,
        signing: Option<Vec<String>>,
        headers: Option<FixedHeaders>,
    ) -> Result<Option<Secrets>, Refusal> {
        let mut secrets = old.cloned().unwrap_or_default();
        let (addresses, urls) = self.redact(addresses.as_ref().unwrap_or(&record.addresses), record, &secrets.record)?;
        let has_webhook = addresses.iter().any(|address| is_webhook(address));
        record.addresses = addresses;
        record.check_destinations().map_err(Refusal::invalid)?;
        // Signing secrets outlive their addresses, so that a webhook which is added again is not sent unsigned requests.
        let signing = match (signing, old) {
            (Some(texts), _) => parse_secrets(texts, has_webhook)?,
            (None, Some(old)) => old.record.signing.clone(),
            (None, None) if !has_webhook => return Ok(None),
            (None, None) => {
                return Err(Refusal::invalid("the subscriber's signing secrets are lost: give them again, or remove them"));
            }
        };
        secrets.record = SecretsRecord { signing, urls };
        let webhooks: Vec<_> = record.addresses.iter().filter_map(|address| WebhookUrl::parse(address).ok()).collect();
        if let Some(headers) = headers {
            secrets.set_headers(headers, &webhooks).map_err(Refusal::invalid)?;
        }
        webhooks.iter().try_for_each(|url| secrets.headers_for(url).map(drop)).map_err(Refusal::invalid)?;
        if old != Some(&secrets) && secrets != Secrets::default() && !self.metadata.coordinator().is_private() {
            return Err(Refusal::invalid(
                "signing secrets, webhook headers and URLs with credentials or a query would be readable by every ZooKeeper client: \
                 start the brokers with --zookeeper-auth, and without --allow-plaintext",
            ));
        }
        Ok(Some(secrets))
    }

    /// Deletes the secrets that the stored record does not name. After a failure, the next command does it.
    pub async fn prune(&self, queue: &str, name: &str) {
        let pruned = async {
            let prefix = paths::secrets_prefix(name);
            let children = self.metadata.coordinator().children_with_prefix(&paths::secrets(queue), &prefix).await?;
            if children.is_empty() {
                return Ok(());
            }
            let current = self.metadata.subscription(queue, name).await?.and_then(|record| record.secrets);
            for child in children {
                if let Some(id) = paths::secrets_id(&child, name).filter(|id| Some(*id) != current) {
                    self.metadata.delete(&paths::subscriber_secrets(queue, name, id)).await?;
                }
            }
            Ok::<_, MetadataError>(())
        };
        if let Err(error) = pruned.await {
            tracing::warn!(queue, subscriber = name, "cannot delete unused webhook secrets: {error}");
        }
    }

    /// `None` if they are lost.
    pub(super) async fn read(&self, queue: &str, name: &str, id: Option<Uuid>) -> Result<Option<Secrets>, MetadataError> {
        let Some(id) = id else { return Ok(Some(Secrets::default())) };
        match self.metadata.get(&paths::subscriber_secrets(queue, name, id)).await {
            Err(MetadataError::Unreadable { .. }) => Ok(None),
            found => Ok(found?.map(|found| found.record)),
        }
    }

    /// Returns the addresses for the record, and the full URLs of those that were redacted.
    pub(super) fn redact(
        &self,
        given: &[String],
        old: &SubscriberRecord,
        known: &SecretsRecord,
    ) -> Result<(Vec<String>, Vec<String>), Refusal> {
        let (mut addresses, mut urls) = (Vec::new(), Vec::new());
        for address in given {
            if is_webhook(address) {
                let url =
                    old.restore_path(address, given).and_then(|address| known.resolve(address)).map_err(Refusal::invalid)?;
                self.records.check_endpoint(&url.dial_address())?;
                if url.has_secrets() && addresses.contains(&url.stored()) {
                    return Err(Refusal::invalid(format!("{url} is given twice: URLs must differ in their host, port or path")));
                }
                addresses.push(url.stored());
                urls.extend(url.has_secrets().then(|| url.expose()));
            } else {
                check_server_address(address)?;
                self.records.check_endpoint(address)?;
                addresses.push(address.clone());
            }
        }
        Ok((addresses, urls))
    }
}

/// Validates an address that is not a webhook's. If it is malformed, it may be a URL without its scheme.
fn check_server_address(address: &str) -> Result<(), Refusal> {
    const ADVICE: &str = "a webhook URL starts with http:// or https://";
    // The credentials, path and query of a URL may be secret, and errors reach the log.
    if split_tls(address).1.contains(['@', '/', '?']) {
        return Err(Refusal::invalid(format!("invalid address: {ADVICE}, and a Thrift server is host:port or tls://host:port")));
    }
    hqueue_metadata::check_endpoint(address).map_err(|error| Refusal::invalid(format!("{error}; {ADVICE}")))
}

fn parse_secrets(texts: Vec<String>, has_webhook: bool) -> Result<Vec<SigningSecret>, Refusal> {
    if !texts.is_empty() && !has_webhook {
        return Err(Refusal::invalid("signing secrets require an http:// or https:// address"));
    }
    if texts.len() > MAX_SIGNING_SECRETS {
        return Err(Refusal::invalid(format!("a subscriber has at most {MAX_SIGNING_SECRETS} signing secrets")));
    }
    texts.into_iter().map(|text| text.try_into().map_err(Refusal::invalid)).collect()
}
