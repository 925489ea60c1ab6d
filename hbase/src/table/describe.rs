//! Asks HBase about a table, its regions and the cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;
use uuid::Uuid;

use super::name::TableName;
use super::spec::{INCARNATION, Identity, UID};
use crate::gateway::{GatewayError, Gateways, args, decode, list_field, optional, string_field, struct_field};
use crate::generated::{THRegionLocation, TTableDescriptor, TTableName};
use crate::schema::MESSAGE;

/// The pause before a table is checked again. HBase sends no notification when it has finished a change.
pub(super) const BEFORE_A_REPEAT: Duration = Duration::from_millis(200);

/// How long a table that exists but cannot be read is assumed to be half deleted. A deletion usually takes less than a second, and a
/// lasting error is reported this much later.
const SLOW_DELETION: Duration = Duration::from_secs(15);

/// What HBase has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    /// `None`: it was not made by us.
    pub identity: Option<Identity>,
    pub families: Vec<Vec<u8>>,
    /// Of the family of the values, in seconds.
    pub ttl_seconds: Option<i32>,
    /// Of the table, in HBase's names.
    pub attributes: BTreeMap<String, String>,
    pub compression: Option<i32>,
}

pub(super) async fn is(
    gateways: &Gateways,
    method: &'static str,
    table: &TableName,
    deadline: Instant,
) -> Result<bool, GatewayError> {
    let body = gateways.repeat(method, args().structure(1, &table.for_tables()).end(), deadline).await?;
    Ok(optional(&body)? == Some(1))
}

/// Does it take reads and writes?
pub async fn is_enabled(gateways: &Gateways, table: &TableName, deadline: Instant) -> Result<bool, GatewayError> {
    is(gateways, "isTableEnabled", table, deadline).await
}

/// Is there such a table?
pub async fn exists(gateways: &Gateways, table: &TableName, deadline: Instant) -> Result<bool, GatewayError> {
    is(gateways, "tableExists", table, deadline).await
}

/// Reads something about a table. Returns `None` if the table does not exist, or is deleted meanwhile.
///
/// HBase deletes a table in steps, and still reports that it exists after its descriptor is gone. The gateway's errors have no type for
/// a missing table, so a failed read is repeated until it succeeds or the table no longer exists.
pub(crate) async fn if_exists<T, F: Future<Output = Result<T, GatewayError>>>(
    gateways: &Gateways,
    table: &TableName,
    deadline: Instant,
    read: impl Fn() -> F,
) -> Result<Option<T>, GatewayError> {
    let give_up_at = deadline.min(Instant::now() + SLOW_DELETION);
    while exists(gateways, table, deadline).await? {
        match read().await {
            Err(error @ GatewayError::Failed { .. }) if !error.is_denied() && Instant::now() + BEFORE_A_REPEAT < give_up_at => {
                tracing::debug!(%table, %error, "checking whether the table is being deleted");
            }
            result => return result.map(Some),
        }
        tokio::time::sleep(BEFORE_A_REPEAT).await;
    }
    Ok(None)
}

pub(crate) async fn descriptor(
    gateways: &Gateways,
    table: &TableName,
    deadline: Instant,
) -> Result<TTableDescriptor, GatewayError> {
    let body = gateways.repeat("getTableDescriptor", args().structure(1, &table.for_tables()).end(), deadline).await?;
    decode(&struct_field(&body)?)
}

/// `None` if there is no such table.
pub(crate) async fn find_descriptor(
    gateways: &Gateways,
    table: &TableName,
    deadline: Instant,
) -> Result<Option<TTableDescriptor>, GatewayError> {
    if_exists(gateways, table, deadline, || descriptor(gateways, table, deadline)).await
}

/// What HBase has under this name; `None` if there is no such table.
pub async fn describe(gateways: &Gateways, table: &TableName, deadline: Instant) -> Result<Option<Description>, GatewayError> {
    let Some(found) = find_descriptor(gateways, table, deadline).await? else { return Ok(None) };
    let attributes = found.attributes.unwrap_or_default();
    let uuid = |name: &[u8]| attributes.get(name).and_then(|value| Uuid::try_parse_ascii(value).ok());
    let identity = uuid(UID).zip(uuid(INCARNATION)).map(|(uid, incarnation)| Identity { uid, incarnation });
    let families = found.columns.unwrap_or_default();
    let message = families.iter().find(|family| family.name == MESSAGE);
    Ok(Some(Description {
        identity,
        ttl_seconds: message.and_then(|family| family.time_to_live),
        compression: message.and_then(|family| family.compression_type.as_ref().map(|c| c.0)),
        families: families.iter().map(|family| family.name.clone()).collect(),
        attributes: attributes.iter().map(|(k, v)| (text(k), text(v))).collect(),
    }))
}

/// The names of the tables in a namespace.
pub(crate) async fn list(gateways: &Gateways, namespace: &str, deadline: Instant) -> Result<Vec<String>, GatewayError> {
    let body = gateways.repeat("getTableNamesByNamespace", args().bytes(1, namespace.as_bytes()).end(), deadline).await?;
    list_field(&body)?.iter().map(|bytes| Ok(text(&decode::<TTableName>(bytes)?.qualifier))).collect()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// The id that this HBase gave itself when it was made.
pub async fn cluster_id(gateways: &Gateways, deadline: Instant) -> Result<String, GatewayError> {
    let body = gateways.repeat("getClusterId", args().end(), deadline).await?;
    Ok(text(&string_field(&body)?))
}

/// A region of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Region {
    /// Empty: the first region.
    pub first_row: Vec<u8>,
    /// Of the region server that has it now.
    pub host: String,
    pub port: Option<i32>,
}

/// The regions of a table, in order.
pub async fn regions(gateways: &Gateways, table: &TableName, deadline: Instant) -> Result<Vec<Region>, GatewayError> {
    let body = gateways.repeat("getAllRegionLocations", args().bytes(1, &table.for_rows()).end(), deadline).await?;
    let found: Vec<THRegionLocation> = list_field(&body)?.iter().map(|bytes| decode(bytes)).collect::<Result<_, _>>()?;
    let mut regions: Vec<Region> = found
        .into_iter()
        .map(|location| Region {
            first_row: location.region_info.start_key.unwrap_or_default(),
            host: location.server_name.host_name,
            port: location.server_name.port,
        })
        .collect();
    regions.sort_by(|a, b| a.first_row.cmp(&b.first_row));
    Ok(regions)
}
