//! Reads and writes many nodes in one statement.

use std::collections::HashMap;

use hqueue_coordination::{CoordinationError, Node, NodeKind, ROOT, name_of, parent_of};
use tokio_postgres::Row;

use crate::connection::Connection;
use crate::error::Error;

/// The most calls, or watched paths, in one statement. A heartbeat may have to wait for it.
pub(super) const GROUP: usize = 512;

const WRITE: &str = "SELECT outcome, number, holder FROM write_nodes($1, $2, $3, $4, $5, $6)";
const NODES: &str = "SELECT path, payload, version, session FROM nodes WHERE path = ANY($1)";
const CHILDREN: &str = "
    SELECT path, ARRAY(SELECT child.path FROM nodes child WHERE child.parent = nodes.path ORDER BY 1)
    FROM nodes WHERE path = ANY($1)";
const EMPTY_CHILDREN: &str =
    "SELECT parent, array_agg(path ORDER BY path) FROM nodes WHERE parent = ANY($1) AND payload = '' GROUP BY parent";
/// Paths are printable ASCII, so this is a range of the primary key. A condition on `parent` could make the plan read all siblings.
const COMPLETIONS: &str = "
    SELECT prefix, ARRAY(
        SELECT path FROM nodes
        WHERE path >= prefix AND path < prefix || chr(127) AND strpos(substr(path, length(prefix) + 1), '/') = 0 ORDER BY 1)
    FROM unnest($1::text[]) prefix";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Create(NodeKind),
    Set,
    Delete,
}

#[derive(Debug)]
pub(super) struct Write {
    pub(super) action: Action,
    pub(super) path: String,
    pub(super) payload: Vec<u8>,
    /// `None` matches any version.
    pub(super) version: Option<i32>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Written {
    /// The node's new version, or its sequential number.
    pub(super) number: i32,
    pub(super) session: Option<i64>,
}

/// After this, the server runs concurrent calls in the order in which they were first polled.
pub(super) async fn prepare(connection: &Connection) -> Result<(), Error> {
    tokio::try_join!(
        connection.prepare(WRITE),
        connection.prepare(NODES),
        connection.prepare(CHILDREN),
        connection.prepare(EMPTY_CHILDREN),
        connection.prepare(COMPLETIONS)
    )
    .map(drop)
}

/// Commits the writes together. One that is rejected does not affect the others.
pub(super) async fn write(
    connection: &Connection,
    session: i64,
    writes: &[Write],
) -> Result<Vec<Result<Written, CoordinationError>>, Error> {
    if writes.is_empty() {
        return Ok(Vec::new());
    }
    let actions: Vec<_> = writes.iter().map(|write| write.action.name()).collect();
    let paths: Vec<_> = writes.iter().map(|write| write.path.as_str()).collect();
    let parents: Vec<_> = writes.iter().map(Write::parent).collect();
    let payloads: Vec<_> = writes.iter().map(|write| write.payload.as_slice()).collect();
    let versions: Vec<_> = writes.iter().map(|write| write.version).collect();
    let rows = connection.query(WRITE, &[&session, &actions, &paths, &parents, &payloads, &versions]).await?;
    Ok(writes.iter().zip(&rows).map(|(write, row)| write.outcome(row)).collect())
}

/// The nodes that exist among `paths`.
pub(super) async fn nodes(connection: &Connection, paths: &[String]) -> Result<HashMap<String, Node>, Error> {
    read(connection, NODES, paths, |row| Node { payload: row.get(1), version: row.get(2), owner_session: row.get(3) }).await
}

/// The sorted names of the children of each node that exists among `paths`.
pub(super) async fn children(connection: &Connection, paths: &[String]) -> Result<HashMap<String, Vec<String>>, Error> {
    read(connection, CHILDREN, paths, names).await
}

/// The same for only the children without a payload. A node that has none is left out.
pub(super) async fn empty_children(connection: &Connection, paths: &[String]) -> Result<HashMap<String, Vec<String>>, Error> {
    read(connection, EMPTY_CHILDREN, paths, names).await
}

/// For each of `paths`, the sorted names that have its parent and start with its last name.
pub(super) async fn completions(connection: &Connection, paths: &[String]) -> Result<HashMap<String, Vec<String>>, Error> {
    read(connection, COMPLETIONS, paths, names).await
}

fn names(row: &Row) -> Vec<String> {
    row.get::<_, Vec<&str>>(1).into_iter().map(|path| name_of(path).to_owned()).collect()
}

async fn read<T>(connection: &Connection, sql: &str, paths: &[String], of: fn(&Row) -> T) -> Result<HashMap<String, T>, Error> {
    if paths.is_empty() {
        return Ok(HashMap::new());
    }
    Ok(connection.query(sql, &[&paths]).await?.iter().map(|row| (row.get(0), of(row))).collect())
}

impl Action {
    const fn name(self) -> &'static str {
        match self {
            Self::Create(NodeKind::Persistent) => "create",
            Self::Create(NodeKind::Ephemeral) => "create ephemeral",
            Self::Create(NodeKind::EphemeralSequential) => "create sequential",
            Self::Set => "set",
            Self::Delete => "delete",
        }
    }
}

impl Write {
    /// The root counts as its own parent, so that creating it fails because it exists.
    fn parent(&self) -> &str {
        parent_of(&self.path).unwrap_or(ROOT)
    }

    fn outcome(&self, row: &Row) -> Result<Written, CoordinationError> {
        let (path, number) = (self.path.clone(), row.get::<_, Option<i32>>(1).unwrap_or_default());
        Err(match row.get(0) {
            "done" => return Ok(Written { number, session: row.get(2) }),
            "exists" => CoordinationError::NodeExists(path),
            "no node" => CoordinationError::NoNode(path),
            "no parent" => CoordinationError::NoNode(self.parent().to_owned()),
            "ephemeral parent" => CoordinationError::EphemeralParent(self.parent().to_owned()),
            "not empty" => CoordinationError::NotEmpty(path),
            "bad version" => CoordinationError::BadVersion { path, wanted: self.version.unwrap_or_default(), found: number },
            other => CoordinationError::Failed(format!("a write to {path} had the unknown outcome {other:?}")),
        })
    }
}
