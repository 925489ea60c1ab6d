//! What `create` may say of a table, in the original's keys, and where each of them goes.
//!
//! | key | goes to |
//! |---|---|
//! | `hbase.hqueue.partitionsPerRegion` | where the table is split |
//! | `hbase.hqueue.compression`, or else the queue's `compression` | the compression of the family `message` |
//! | `hbase.hregion.memstore.flush.size` | the table's `MEMSTORE_FLUSHSIZE` |
//! | any other that begins with `hbase.` | the table's attribute of that name, which HBase takes over its own configuration |

use std::collections::BTreeMap;

use crate::table::Compression;

/// What all keys of ours begin with.
const OURS: &str = "hbase.hqueue.";
const PARTITIONS_PER_REGION: &str = "hbase.hqueue.partitionsPerRegion";
const COMPRESSION: &str = "hbase.hqueue.compression";
/// The setting that all stores have. It sorts first, so the attribute overrides it.
const QUEUE_COMPRESSION: &str = "compression";
const FLUSH_SIZE: &str = "hbase.hregion.memstore.flush.size";
const NUMBERS: [&str; 4] = [
    "hbase.hregion.majorcompaction",
    "hbase.hstore.compaction.min",
    "hbase.hstore.compaction.max",
    "hbase.hstore.blockingStoreFiles",
];
/// HBase refuses a smaller one.
const SMALLEST_FLUSH_SIZE: u64 = 1 << 20;

/// The keys whose effect is known.
pub(super) fn known_keys<'a>() -> impl Iterator<Item = &'a str> {
    [PARTITIONS_PER_REGION, COMPRESSION, QUEUE_COMPRESSION, FLUSH_SIZE].into_iter().chain(NUMBERS)
}

pub(super) fn no_size_limit(max_bytes: u64) -> String {
    format!(
        "a queue in HBase cannot have a size limit ({max_bytes} bytes requested); use table quotas in the HBase \
         shell: set_quota TYPE => SPACE, TABLE => 'QUEUE', LIMIT => '{max_bytes}', POLICY => NO_INSERTS"
    )
}

/// How a queue's table is to be made.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableSettings {
    /// `None`: as the store's options say.
    pub partitions_per_region: Option<i16>,
    pub compression: Option<Compression>,
    /// Of the table, in HBase's names.
    pub attributes: BTreeMap<String, String>,
}

impl TableSettings {
    /// Reads the dictionary of `create`.
    ///
    /// # Errors
    /// What is wrong with it, for people.
    pub fn parse(configuration: &BTreeMap<String, String>) -> Result<Self, String> {
        let mut settings = Self::default();
        for (key, value) in configuration {
            match key.as_str() {
                PARTITIONS_PER_REGION => {
                    let number = value.parse::<i16>().ok().filter(|n| *n >= 1);
                    settings.partitions_per_region =
                        Some(number.ok_or_else(|| format!("{key} is {value:?}: it must be a number from 1 to {}", i16::MAX))?);
                }
                COMPRESSION | QUEUE_COMPRESSION => {
                    let known = Compression::NAMES.iter().find(|(name, _)| name.eq_ignore_ascii_case(value));
                    let names = || Compression::NAMES.map(|(name, _)| name).join(", ");
                    let (_, compression) = known.ok_or_else(|| format!("{key} is {value:?}: it must be one of {}", names()))?;
                    settings.compression = Some(*compression);
                }
                ours if ours.starts_with(OURS) => {
                    let nearest = hqueue_protocol::text::nearest(key, known_keys()).unwrap_or_default();
                    return Err(format!("there is no configuration key {key:?}; the nearest known one is {nearest}"));
                }
                FLUSH_SIZE => {
                    let bytes = hqueue_protocol::size::parse(value).map_err(|error| format!("{key}: {error}"))?;
                    if bytes < SMALLEST_FLUSH_SIZE {
                        return Err(format!("{key} is {bytes}: HBase takes {SMALLEST_FLUSH_SIZE} bytes or more"));
                    }
                    settings.attributes.insert("MEMSTORE_FLUSHSIZE".to_owned(), bytes.to_string());
                }
                other => {
                    if NUMBERS.contains(&other) {
                        value.parse::<u64>().map_err(|_| format!("{key} is {value:?}: it must be a number, 0 or more"))?;
                    }
                    settings.attributes.insert(key.clone(), value.clone());
                }
            }
        }
        Ok(settings)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(pairs: &[(&str, &str)]) -> Result<TableSettings, String> {
        TableSettings::parse(&pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect())
    }

    #[test]
    fn the_attribute_overrides_the_compression_of_the_queue() {
        let mut keys = BTreeMap::from([(QUEUE_COMPRESSION.to_owned(), "zstd".to_owned())]);
        assert_eq!(TableSettings::parse(&keys), Ok(TableSettings { compression: Some(Compression::Zstd), ..Default::default() }));
        keys.insert(COMPRESSION.to_owned(), "gz".to_owned());
        assert_eq!(TableSettings::parse(&keys).unwrap().compression, Some(Compression::Gz));
    }

    #[test]
    fn each_key_has_its_place() {
        let settings = parse(&[
            (PARTITIONS_PER_REGION, "4"),
            (COMPRESSION, "gz"),
            (FLUSH_SIZE, "128 MiB"),
            ("hbase.hstore.compaction.min", "16"),
        ])
        .unwrap();
        assert_eq!((settings.partitions_per_region, settings.compression), (Some(4), Some(Compression::Gz)));
        let attributes: Vec<_> = settings.attributes.iter().map(|(k, v)| (k.as_str(), v.as_str())).collect();
        assert_eq!(attributes, [("MEMSTORE_FLUSHSIZE", "134217728"), ("hbase.hstore.compaction.min", "16")]);
    }

    #[test]
    fn what_is_wrong_is_said() {
        for (key, value, why) in [
            (PARTITIONS_PER_REGION, "0", "1 to 32767"),
            (COMPRESSION, "fast", "SNAPPY"),
            (FLUSH_SIZE, "1000", "1048576"),
            ("hbase.hstore.compaction.max", "many", "a number"),
            ("hbase.hqueue.splits", "1", "nearest known"),
        ] {
            let error = parse(&[(key, value)]).unwrap_err();
            assert!(error.contains(why) && error.contains(key), "{error}");
        }
    }
}
