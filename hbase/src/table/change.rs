//! Creates, alters, empties and removes tables. A change is repeated if its answer was lost, so each first looks whether it is done.

use std::time::Duration;

use tokio::time::Instant;
use uuid::Uuid;

use super::describe::{BEFORE_A_REPEAT, Description, describe, descriptor, if_exists, is};
use super::name::TableName;
use super::spec::{INCARNATION, Identity, TableSpec, UID, family, made};
use crate::gateway::{GatewayError, Gateways, args, nothing};
use crate::generated::{TColumnFamilyDescriptor, TNamespaceDescriptor};
use crate::schema::{HEADERS, INDEX, MESSAGE};

/// How long a change without an answer is awaited before it is sent again.
const SLOW_CHANGE: Duration = Duration::from_secs(60);

/// Makes a table. True: this call made it. False: there is one of this name already.
pub async fn create(
    gateways: &Gateways,
    table: &TableName,
    spec: &TableSpec,
    uid: Uuid,
    deadline: Instant,
) -> Result<Option<Identity>, GatewayError> {
    let identity = Identity { uid, incarnation: Uuid::new_v4() };
    let call = args().structure(1, &made(table, spec, identity)).list(2, &spec.split_keys).end();
    loop {
        match gateways.call("createTable", call.clone()).await {
            Ok(body) => {
                nothing(body);
                return Ok(Some(identity));
            }
            // Done although no answer came, or done by another.
            Err(error) => match describe(gateways, table, deadline).await? {
                Some(found) if found.identity == Some(identity) => return Ok(Some(identity)),
                Some(_) => return Ok(None),
                None if !error.is_retryable() || Instant::now() >= deadline => return Err(error),
                None => tokio::time::sleep(BEFORE_A_REPEAT).await,
            },
        }
    }
}

/// Takes over a table that HBase's own tools made in the schema: adds what it lacks, and says whose it is. Its rows stay. Brokers that do it
/// at the same time write the same.
pub async fn adopt(gateways: &Gateways, table: &TableName, uid: Uuid, deadline: Instant) -> Result<Identity, GatewayError> {
    let identity = Identity { uid, incarnation: uid };
    let mut found = descriptor(gateways, table, deadline).await?;
    let families = found.columns.get_or_insert_default();
    // The cells of a row expire together.
    let time_to_live = families.iter().find(|family| family.name == MESSAGE).and_then(|family| family.time_to_live);
    for name in [HEADERS, INDEX] {
        if !families.iter().any(|family| family.name == name) {
            families.push(TColumnFamilyDescriptor { time_to_live, ..family(name.to_vec()) });
        }
    }
    let attributes = found.attributes.get_or_insert_default();
    attributes.insert(UID.to_vec(), identity.uid.to_string().into_bytes());
    attributes.insert(INCARNATION.to_vec(), identity.incarnation.to_string().into_bytes());
    gateways.repeat("modifyTable", args().structure(1, &found).end(), deadline).await.map(nothing)?;
    Ok(identity)
}

/// Sets the TTL of all families in one change, so that they never differ.
pub async fn set_ttl(
    gateways: &Gateways,
    table: &TableName,
    ttl_seconds: Option<i32>,
    deadline: Instant,
) -> Result<(), GatewayError> {
    let wanted = ttl_seconds.unwrap_or(i32::MAX);
    let (mut send_at, mut failure) = (Instant::now(), None);
    loop {
        let mut found = descriptor(gateways, table, deadline).await?;
        let families = found.columns.get_or_insert_default();
        if families.iter().all(|family| family.time_to_live.unwrap_or(i32::MAX) == wanted) {
            return Ok(());
        }
        if Instant::now() >= send_at {
            families.iter_mut().for_each(|family| family.time_to_live = Some(wanted));
            match gateways.call("modifyTable", args().structure(1, &found).end()).await {
                Ok(_) => return Ok(()),
                Err(error) if !error.is_retryable() => return Err(error),
                Err(error) => {
                    // HBase is probably still working on it, and each change reopens all regions.
                    if matches!(error, GatewayError::Unanswered { .. }) {
                        send_at = Instant::now() + SLOW_CHANGE;
                    }
                    failure = Some(error);
                }
            }
        }
        tokio::time::sleep(BEFORE_A_REPEAT).await;
        if let Some(error) = failure.take_if(|_| Instant::now() + BEFORE_A_REPEAT >= deadline) {
            return Err(error);
        }
    }
}

/// Removes the table of this making, and no other one that may have come under its name meanwhile. No table is no error.
///
/// HBase deletes a disabled table only. So it is disabled, looked at again, and deleted then: one that somebody else has made anew in
/// between is enabled, and what disabled it by mistake enables it again.
pub async fn remove(gateways: &Gateways, table: &TableName, which: Uuid, deadline: Instant) -> Result<(), GatewayError> {
    let is_it = |found: Option<Description>| found.and_then(|found| found.identity).is_some_and(|i| i.incarnation == which);
    loop {
        if !is_it(describe(gateways, table, deadline).await?) {
            return Ok(());
        }
        set_enabled(gateways, table, false, deadline).await?;
        if !is_it(describe(gateways, table, deadline).await?) {
            return set_enabled(gateways, table, true, deadline).await;
        }
        match gateways.call("deleteTable", args().structure(1, &table.for_tables()).end()).await {
            Ok(_) => return Ok(()),
            Err(error) if Instant::now() >= deadline || matches!(error, GatewayError::Foreign { .. }) => return Err(error),
            Err(error) => {
                tracing::debug!(%table, %error, "rechecking the table before deleting it");
                tokio::time::sleep(BEFORE_A_REPEAT).await;
            }
        }
    }
}

/// Enables or disables a table; one that is so already, or is not there, is no error.
pub async fn set_enabled(gateways: &Gateways, table: &TableName, enabled: bool, deadline: Instant) -> Result<(), GatewayError> {
    let (change, look) = if enabled { ("enableTable", "isTableEnabled") } else { ("disableTable", "isTableDisabled") };
    loop {
        let is_done = if_exists(gateways, table, deadline, || is(gateways, look, table, deadline)).await?;
        if is_done.unwrap_or(true) {
            return Ok(());
        }
        match gateways.call(change, args().structure(1, &table.for_tables()).end()).await {
            Ok(_) => return Ok(()),
            Err(error) if Instant::now() >= deadline || matches!(error, GatewayError::Foreign { .. }) => return Err(error),
            Err(error) => {
                tracing::debug!(%table, %error, change, "rechecking the table");
                tokio::time::sleep(BEFORE_A_REPEAT).await;
            }
        }
    }
}

/// Whether what was made sure of before a change is certainly still so.
pub type MayGoOn<'a> = &'a (dyn Fn() -> bool + Send + Sync);

/// Removes all rows and keeps the splits. It is disabled meanwhile.
///
/// HBase empties a disabled table only, and enables it then. So a call that is carried out late does no harm once somebody has enabled the
/// table and writes to it. `may_go_on` is asked between the two calls.
pub async fn truncate(
    gateways: &Gateways,
    table: &TableName,
    deadline: Instant,
    may_go_on: MayGoOn<'_>,
) -> Result<(), GatewayError> {
    loop {
        if may_go_on() {
            set_enabled(gateways, table, false, deadline).await?;
        }
        if !may_go_on() {
            let message = "exclusive access to the table is no longer guaranteed".to_owned();
            return Err(GatewayError::Failed { message, can_retry: true });
        }
        let call = args().structure(1, &table.for_tables()).flag(2, true).end();
        match gateways.call("truncateTable", call).await {
            Ok(_) => break,
            Err(error) if Instant::now() >= deadline || matches!(error, GatewayError::Foreign { .. }) => return Err(error),
            // It may have been done: doing it again does no harm, since nobody writes meanwhile.
            Err(error) => {
                tracing::debug!(%table, %error, "retrying the truncation");
                tokio::time::sleep(BEFORE_A_REPEAT).await;
            }
        }
    }
    set_enabled(gateways, table, true, deadline).await
}

/// Makes a namespace unless it is there.
pub async fn ensure_namespace(gateways: &Gateways, name: &str, deadline: Instant) -> Result<(), GatewayError> {
    let is_there = async || {
        let found = gateways.call("getNamespaceDescriptor", args().bytes(1, name.as_bytes()).end()).await;
        found.is_ok()
    };
    if name == "default" || is_there().await {
        return Ok(());
    }
    let namespace = TNamespaceDescriptor { name: name.to_owned(), configuration: None };
    match gateways.repeat("createNamespace", args().structure(1, &namespace).end(), deadline).await {
        Ok(_) => Ok(()),
        // Without admin rights a namespace cannot be described either. If it is missing, creating a table reports that.
        Err(error) if error.is_denied() || is_there().await => Ok(()),
        Err(error) => Err(error),
    }
}
