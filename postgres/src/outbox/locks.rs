//! The advisory locks by which relays exclude and recognize each other. Their keys must not change, because relays overlap during an upgrade.
//!
//! | Key | Mode | Held by |
//! |---|---|---|
//! | "hqoutbox" | Exclusive | The active relay |
//! | "hqoc", and the fingerprint of a cluster id | Shared | Each relay of that cluster |
//! | "hqob", and the fingerprint of a broker's name and address | Shared | The relay of that broker |
//!
//! Every role can read `pg_locks`, and a lock ends with its session, so this needs no table and is never out of date.

use super::rows::Claim;
use super::session::Session;
use super::source::query;
use crate::error::Error;

const LOCK: &str = "SELECT pg_try_advisory_lock(x'68716f7574626f78'::int8)";
const ANNOUNCE: &str = "
    SELECT pg_advisory_lock_shared(x'68716f63'::int4, $1::oid::int4), pg_advisory_lock_shared(x'68716f62'::int4, $2::oid::int4)";

const RELAYS: &str = "
    SELECT pid, bool_or((classid, objid, objsubid) = (x'68716f75'::int4::oid, x'74626f78'::int4::oid, 1)) AS holds,
        max(objid) FILTER (WHERE classid = x'68716f63'::int4::oid AND objsubid = 2) AS cluster,
        max(objid) FILTER (WHERE classid = x'68716f62'::int4::oid AND objsubid = 2) AS broker
    FROM pg_locks
    WHERE locktype = 'advisory' AND granted AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
    GROUP BY pid";

/// A hash that stands for a cluster or a broker in the key of a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint(u32);

impl Fingerprint {
    #[must_use]
    pub fn of_cluster(id: &str) -> Self {
        Self::of(id)
    }

    #[must_use]
    pub fn of_broker(name: &str, address: &str) -> Self {
        Self::of(&format!("{name} {address}"))
    }

    /// The hash is FNV-1a.
    fn of(text: &str) -> Self {
        Self(text.bytes().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)))
    }
}

/// The session that has the outbox's lock. It has no fingerprints unless it also holds the shared locks.
#[derive(Debug)]
pub struct Holder {
    pub cluster: Option<Fingerprint>,
    pub broker: Option<Fingerprint>,
    /// Its process id, its role and, if this role may see it, its address.
    pub description: String,
}

impl Session {
    /// Tells other sessions whose relay this is.
    pub async fn announce(&self, cluster: Fingerprint, broker: Fingerprint) -> Result<(), Error> {
        self.execute(ANNOUNCE, &[&cluster.0, &broker.0]).await
    }

    /// Takes the outbox's lock unless another session has it.
    pub async fn try_lock(&self) -> Result<bool, Error> {
        Ok(self.connection.text(LOCK).await?.as_deref() == Some("t"))
    }

    /// The claims that earlier relays have left. Only the holder of the lock may call this.
    pub async fn inherit_claims(&self) -> Result<Vec<Claim>, Error> {
        // A visible claim may be missing on the standby. The update waits until it is there.
        let sql = format!("UPDATE hqueue_outbox.claims SET queue = queue RETURNING {}", Claim::COLUMNS);
        query(&self.connection, &sql, &[], Claim::decode).await
    }

    pub async fn holder(&self) -> Result<Option<Holder>, Error> {
        let sql = format!(
            "SELECT cluster, broker, concat('PostgreSQL process ', pid, ' of role ' || usename, ' at ' || host(client_addr))
            FROM ({RELAYS}) AS relays LEFT JOIN pg_stat_activity USING (pid) WHERE holds"
        );
        let holders = query(&self.connection, &sql, &[], |row| {
            Ok(Holder {
                cluster: row.try_get::<_, Option<u32>>(0)?.map(Fingerprint),
                broker: row.try_get::<_, Option<u32>>(1)?.map(Fingerprint),
                description: hqueue_protocol::text::sanitized(row.try_get(2)?, 256),
            })
        });
        Ok(holders.await?.pop())
    }

    /// Whether a relay of this cluster is connected.
    pub(super) async fn has_relay_of(&self, cluster: Fingerprint) -> Result<bool, Error> {
        let sql = format!("SELECT FROM ({RELAYS}) AS relays WHERE cluster = $1");
        Ok(!query(&self.connection, &sql, &[&cluster.0], |_| Ok(())).await?.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fingerprints_do_not_change() {
        assert_eq!(Fingerprint::of_cluster("foobar"), Fingerprint(0xbf9c_f968));
        assert_eq!(Fingerprint::of_broker("a", "b:1"), Fingerprint::of_cluster("a b:1"));
    }
}
