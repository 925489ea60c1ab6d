//! Creates a cluster's schema, and checks its format version.

use tokio_postgres::error::SqlState;

use crate::connection::Connection;
use crate::error::{Error, ErrorKind};

/// The version of the schema. A broker refuses one that it does not know.
pub(crate) const FORMAT: i32 = 1;
/// The format while `hqueue migrate` fills the schema. No broker starts on it.
pub(crate) const UNFINISHED_COPY: i32 = -1;

/// Run once, in one transaction with the `format` table. A table that goes missing later is never created again empty.
const TABLES: &[&str] = &[include_str!("coordinator/tables.sql"), include_str!("store/tables.sql")];

/// If the right to create the tables comes from a group, the group creates them, so that its other login roles can use them too.
const ACT_AS_GROUP: &str = "
    SELECT set_config('role', pg_get_userbyid(grantee), true) FROM (
        SELECT grantee FROM aclexplode(coalesce(
            (SELECT coalesce(nspacl, acldefault('n', nspowner)) FROM pg_namespace WHERE nspname = $1),
            (SELECT coalesce(datacl, acldefault('d', datdba)) FROM pg_database WHERE datname = current_database())))
        WHERE privilege_type = 'CREATE' AND grantee <> 0 AND current_setting('is_superuser') = 'off' AND pg_has_role(grantee, 'USAGE')
          AND pg_has_role(grantee, CASE WHEN current_setting('server_version_num')::int < 160000 THEN 'MEMBER' ELSE 'SET' END)
        ORDER BY pg_get_userbyid(grantee) <> current_user, grantee LIMIT 1) creator";

/// The last thing that `pg_restore` creates is the foreign key from `receipts` to `queues`.
const IS_PARTLY_RESTORED: &str = "
    SELECT to_regclass('receipts') IS NOT NULL AND to_regclass('queues') IS NOT NULL
       AND NOT EXISTS (SELECT FROM pg_constraint WHERE conrelid = to_regclass('receipts') AND contype = 'f')";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum IfMissing {
    Create,
    Fail,
    /// Create it as an unfinished copy, and accept only such a copy if it exists.
    BeginCopy,
}

/// Quotes an identifier.
pub(crate) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Safe when brokers start together. After an error the connection must be dropped.
pub(crate) async fn ensure(connection: &Connection, schema: &str, if_missing: IfMissing) -> Result<(), Error> {
    create_and_check(connection, schema, if_missing).await.map_err(|error| {
        let advice = match error.code() {
            Some(&SqlState::INSUFFICIENT_PRIVILEGE) => {
                "create the schema, and grant this role USAGE and CREATE on it. If it has tables already, \
                 make this role a member of their owner"
            }
            Some(&SqlState::DUPLICATE_TABLE | &SqlState::DUPLICATE_FUNCTION) => {
                "name an unused schema with ?schema=NAME in the URL"
            }
            _ => return error,
        };
        Error::new(ErrorKind::Configuration, format!("{error}; {advice}"))
    })
}

async fn create_and_check(connection: &Connection, schema: &str, if_missing: IfMissing) -> Result<(), Error> {
    const LOCK: &str = "SELECT pg_advisory_xact_lock(hashtext('hqueue'), hashtext($1))";
    const EXISTING: &str = "
        SELECT EXISTS (SELECT FROM pg_namespace WHERE nspname = $1),
               EXISTS (SELECT FROM pg_tables WHERE schemaname = $1 AND tablename = 'hqueue_format')";
    connection.batch("BEGIN").await?;
    connection.execute(LOCK, &[&schema]).await?;
    let existing = connection.query_one(EXISTING, &[&schema]).await?;
    if if_missing == IfMissing::Fail && !existing.get::<_, bool>(1) {
        return Err(Error::new(ErrorKind::Missing, format!("there is no cluster in the schema {}", quoted(schema))));
    }
    if !existing.get::<_, bool>(1) {
        connection.execute(ACT_AS_GROUP, &[&schema]).await?;
    }
    // IF NOT EXISTS would need the right to create schemas, even if there is nothing to do.
    if !existing.get::<_, bool>(0) {
        connection.batch(&format!("CREATE SCHEMA {}", quoted(schema))).await?;
    }
    let is_copy = if_missing == IfMissing::BeginCopy;
    let format = format!("{}.hqueue_format", quoted(schema));
    if !existing.get::<_, bool>(1) {
        connection.batch(&format!("CREATE TABLE {format} (version integer PRIMARY KEY)")).await?;
        connection
            .execute(&format!("INSERT INTO {format} VALUES ($1)"), &[if is_copy { &UNFINISHED_COPY } else { &FORMAT }])
            .await?;
        for tables in TABLES {
            connection.batch(tables).await?;
        }
    }
    let found: Option<i32> = connection.query_one(&format!("SELECT max(version) FROM {format}"), &[]).await?.get(0);
    let is_partly_restored: bool = connection.query_one(IS_PARTLY_RESTORED, &[]).await?.get(0);
    connection.batch("COMMIT").await?;
    let reason = match found {
        Some(UNFINISHED_COPY) if is_copy => return Ok(()),
        Some(UNFINISHED_COPY) => "it is an unfinished copy: wait for `hqueue migrate`, or run it again".to_owned(),
        _ if is_copy => format!(
            "the schema {} is not empty: it has a cluster or a finished copy. Nothing was changed. Use another database, or \
             name an unused schema with ?schema=NAME in the URL",
            quoted(schema)
        ),
        Some(FORMAT) if is_partly_restored => "the table receipts has no foreign key; a restore may be incomplete".to_owned(),
        Some(FORMAT) => return Ok(()),
        Some(other) => format!("it has format {other}, and this version of HQueue supports only format {FORMAT}"),
        None => "the table hqueue_format is empty; a restore may be incomplete".to_owned(),
    };
    Err(Error::new(ErrorKind::Configuration, reason))
}
