//! Asks HBase about a table, its regions and the cluster.

use std::collections::BTreeMap;

use tokio::time::Instant;
use uuid::Uuid;

use super::name::TableName;
use super::spec::{INCARNATION, Identity, UID};
use crate::gateway::{GatewayError, Gateways, args, decode, list_field, optional, string_field, struct_field};
use crate::generated::{THRegionLocation, TTableDescriptor, TTableName};
use crate::schema::MESSAGE;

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
    if !exists(gateways, table, deadline).await? {
        return Ok(None);
    }
    match descriptor(gateways, table, deadline).await {
        // It may have been deleted between the two calls.
        Err(GatewayError::Failed { .. }) if !exists(gateways, table, deadline).await? => Ok(None),
        found => found.map(Some),
    }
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
