//! Detects row level security, under which PostgreSQL skips rows without an error.

use super::session::Session;
use super::source::query;
use crate::error::{Error, ErrorKind};

/// The tables on which a statement of the relay may not reach every row. A forbidden insert fails by itself.
const RESTRICTED: &str = "
    SELECT name, command FROM (VALUES
        ('messages', 'SELECT', 'r'), ('messages', 'DELETE', 'd'), ('messages', 'UPDATE', 'w'),
        ('claims', 'SELECT', 'r'), ('claims', 'DELETE', 'd'), ('claims', 'UPDATE', 'w'),
        ('failed', 'SELECT', 'r'), ('owner', 'SELECT', 'r')
    ) AS needed (name, command, code), to_regclass('hqueue_outbox.' || name) AS relation
    WHERE CASE WHEN row_security_active(relation::oid) THEN (
        SELECT bool_or(polpermissive AND rule = 'true') AND bool_and(polpermissive OR rule = 'true')
        FROM pg_policy, pg_get_expr(polqual, polrelid) AS rule
        WHERE polrelid = relation::oid AND polcmd::text IN ('*', code) AND EXISTS (
            SELECT FROM unnest(polroles) AS grantee WHERE CASE WHEN grantee = 0 THEN true ELSE pg_has_role(grantee, 'USAGE') END
        )
    ) IS NOT TRUE END";

impl Session {
    /// Fails unless the role is exempt from row level security, or has policies for all rows.
    pub(super) async fn check_policies(&self) -> Result<(), Error> {
        let restricted: Vec<(String, String)> =
            query(&self.connection, RESTRICTED, &[], |row| Ok((row.try_get(0)?, row.try_get(1)?))).await?;
        let Some((table, command)) = restricted.first() else { return Ok(()) };
        let message = format!(
            "row level security on hqueue_outbox.{table} can hide rows from the relay's {command}: give its role a policy with \
             USING (true) and no restrictive one, or BYPASSRLS"
        );
        Err(Error::new(ErrorKind::Configuration, message))
    }
}
