//! The settings of a new table, and the descriptor that HBase is given for them.

use std::collections::BTreeMap;

use uuid::Uuid;

use super::name::TableName;
use crate::generated::{TColumnFamilyDescriptor, TCompressionAlgorithm, TTableDescriptor};
use crate::schema::MESSAGE;

/// Which queue a table belongs to.
pub(super) const UID: &[u8] = b"hqueue.uid";
/// Another one for every table that is made.
pub(super) const INCARNATION: &[u8] = b"hqueue.incarnation";

/// How a table is to be made.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableSpec {
    /// HBase deletes cells that are older, in seconds.
    pub ttl_seconds: Option<i32>,
    /// Versions of each value: one for messages.
    pub families: Vec<Vec<u8>>,
    pub split_keys: Vec<Vec<u8>>,
    /// Of the table, in HBase's names.
    pub attributes: BTreeMap<String, String>,
    /// Of the family of the values.
    pub compression: Option<Compression>,
}

/// How HBase compresses a family.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    None,
    Lzo,
    Gz,
    Snappy,
    Lz4,
    Bzip2,
    Zstd,
}

impl Compression {
    /// In HBase's names.
    pub const NAMES: [(&'static str, Self); 7] = [
        ("NONE", Self::None),
        ("LZO", Self::Lzo),
        ("GZ", Self::Gz),
        ("SNAPPY", Self::Snappy),
        ("LZ4", Self::Lz4),
        ("BZIP2", Self::Bzip2),
        ("ZSTD", Self::Zstd),
    ];

    /// The name of what HBase says.
    #[must_use]
    pub fn name_of(code: i32) -> String {
        let known = Self::NAMES.iter().find(|(_, compression)| compression.code().0 == code);
        known.map_or_else(|| code.to_string(), |(name, _)| (*name).to_owned())
    }

    const fn code(self) -> TCompressionAlgorithm {
        match self {
            Self::None => TCompressionAlgorithm::NONE,
            Self::Lzo => TCompressionAlgorithm::LZO,
            Self::Gz => TCompressionAlgorithm::GZ,
            Self::Snappy => TCompressionAlgorithm::SNAPPY,
            Self::Lz4 => TCompressionAlgorithm::LZ4,
            Self::Bzip2 => TCompressionAlgorithm::BZIP2,
            Self::Zstd => TCompressionAlgorithm::ZSTD,
        }
    }
}

/// Whose a table is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    pub uid: Uuid,
    pub incarnation: Uuid,
}

pub(super) fn made(table: &TableName, spec: &TableSpec, identity: Identity) -> TTableDescriptor {
    let families = spec.families.iter().map(|name| {
        let mut family = family(name.clone());
        family.time_to_live = spec.ttl_seconds;
        if name == MESSAGE {
            family.compression_type = spec.compression.map(Compression::code);
        }
        family
    });
    let mut attributes: BTreeMap<Vec<u8>, Vec<u8>> =
        spec.attributes.iter().map(|(k, v)| (k.clone().into_bytes(), v.clone().into_bytes())).collect();
    attributes.insert(UID.to_vec(), identity.uid.to_string().into_bytes());
    attributes.insert(INCARNATION.to_vec(), identity.incarnation.to_string().into_bytes());
    TTableDescriptor {
        table_name: table.for_tables(),
        columns: Some(families.collect()),
        attributes: Some(attributes),
        durability: None,
    }
}

pub(super) fn family(name: Vec<u8>) -> TColumnFamilyDescriptor {
    TColumnFamilyDescriptor {
        name,
        attributes: None,
        configuration: None,
        block_size: None,
        bloomn_filter_type: None,
        compression_type: None,
        dfs_replication: None,
        data_block_encoding: None,
        keep_deleted_cells: None,
        max_versions: Some(1),
        min_versions: None,
        scope: None,
        time_to_live: None,
        block_cache_enabled: None,
        cache_blooms_on_write: None,
        cache_data_on_write: None,
        cache_indexes_on_write: None,
        compress_tags: None,
        evict_blocks_on_close: None,
        in_memory: None,
    }
}
