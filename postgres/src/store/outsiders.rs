//! Finds the database's other users that a new table breaks. Each queue, dead-letter queue and history has a table of its own.

use super::pool::{Client, Role};
use crate::error::Error;

/// The publications that take in every new table, and the roles that may read `queues` but could not read a new table.
///
/// `pg_publication_namespace` does not exist before PostgreSQL 15. So a publication of the whole schema is recognised by a table that
/// it has without listing it.
const OUTSIDERS: &str = "
    SELECT true, pubname::text FROM pg_publication p
    WHERE CASE WHEN puballtables THEN true
               WHEN EXISTS (SELECT FROM pg_publication_rel WHERE prpubid = p.oid AND prrelid = to_regclass('queues')) THEN false
               ELSE EXISTS (SELECT FROM pg_publication_tables
                            WHERE pubname = p.pubname AND schemaname = current_schema() AND tablename = 'queues') END
    UNION
    SELECT false, r.rolname::text FROM pg_class c, aclexplode(c.relacl) g, pg_roles r
    WHERE c.oid = to_regclass('queues') AND g.privilege_type = 'SELECT' AND r.oid = g.grantee AND r.rolname <> current_user
      AND NOT pg_has_role(r.oid, c.relowner, 'USAGE')
      AND NOT EXISTS (SELECT FROM pg_roles a WHERE a.rolname = 'pg_read_all_data' AND pg_has_role(r.oid, a.oid, 'USAGE'))
      AND NOT EXISTS (
          SELECT FROM pg_default_acl d, aclexplode(d.defaclacl) e
          WHERE d.defaclobjtype = 'r' AND d.defaclnamespace IN (0, c.relnamespace) AND e.privilege_type = 'SELECT'
            AND pg_get_userbyid(d.defaclrole) = current_user
            AND CASE WHEN e.grantee = 0 THEN true ELSE pg_has_role(r.oid, e.grantee, 'USAGE') END)
    ORDER BY 1 DESC, 2 LIMIT 10";

pub(super) async fn notices(client: Client<'_>, role: Role) -> Result<Vec<String>, Error> {
    let rows = client.alone().attempt(role, OUTSIDERS, &[]).await?.rows;
    Ok(rows.iter().map(|row| describe(row.get(0), row.get(1))).collect())
}

fn describe(is_publication: bool, name: &str) -> String {
    if is_publication {
        format!(
            "the PostgreSQL publication {name:?} includes every table that HQueue creates, and its replicas stop at a table \
             that they lack: leave HQueue's schema out of it (docs/postgres.md)"
        )
    } else {
        format!(
            "the PostgreSQL role {name:?} has grants on single tables of HQueue, so its dumps fail at each new one: \
             give it default privileges or pg_read_all_data (docs/postgres.md)"
        )
    }
}

/// Logs whom a table that was just created may break. If that cannot be found out, the next inspection tells.
pub(super) async fn warn_of_new_table(client: Client<'_>, role: Role, table: &str) {
    for notice in notices(client, role).await.unwrap_or_default() {
        tracing::warn!(table, event = "postgres_new_table", "a new table affects other users of the database: {notice}");
    }
}
