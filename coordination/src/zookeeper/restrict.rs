//! Closes a tree that was created without authentication.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::{StreamExt, TryStreamExt, stream};
use zookeeper_async::{Acl, Permission, ZkError};

use super::calls::{self, failure};
use super::connection::Connection;
use super::root::SESSIONS;
use super::wire::{Wire, is_world};
use crate::{CoordinationError as E, ROOT, child_of};

const CONCURRENT_NODES: usize = 16;

/// Visits parents before their children, so that nobody can add an open node behind the walk. Returns how many nodes changed.
pub(super) fn restrict_tree<'a>(
    connection: &'a Connection,
    top_level: &'static [&'static str],
) -> BoxFuture<'a, Result<usize, E>> {
    Box::pin(async move {
        connection.call(|wire| check_root(wire, top_level)).await?;
        let mut changed = usize::from(connection.call(|wire| restrict(wire, ROOT.to_owned())).await?.0);
        let mut level: Vec<String> = top_level.iter().chain(&[SESSIONS]).map(|path| (*path).to_owned()).collect();
        while !level.is_empty() {
            let visits = stream::iter(level).map(|path| connection.call(|wire| restrict(wire, path)));
            let visited: Vec<_> = visits.buffer_unordered(CONCURRENT_NODES).try_collect().await?;
            changed += visited.iter().filter(|(changed, _)| *changed).count();
            level = visited.into_iter().flat_map(|(_, children)| children).collect();
        }
        Ok(changed)
    })
}

/// Changing the ACL of a root that other applications use would lock them out.
async fn check_root(wire: Arc<Wire>, top_level: &'static [&'static str]) -> Result<(), E> {
    let root = wire.root().full(ROOT);
    let acl = wire.acl(ROOT).await.map_err(|error| failure(&wire, ROOT, error))?;
    let children = calls::children(&wire, ROOT).await?.unwrap_or_default();
    let foreign = children.iter().find(|name| !top_level.contains(&child_of(ROOT, name).as_str()));
    let why = match foreign {
        _ if !acl.is_some_and(|(acl, _)| acl.iter().any(is_world)) => return Ok(()),
        Some(name) => format!("its child {name:?} is not HQueue's"),
        None if root == ROOT => "it is ZooKeeper's own root".to_owned(),
        None => return Ok(()),
    };
    Err(E::Failed(format!("{root} is open to every ZooKeeper client, and {why}: restrict it with setAcl, or use another root")))
}

/// Replaces a node's `world` entry with this session's user. Returns whether it had one, and the paths of its children.
async fn restrict(wire: Arc<Wire>, path: String) -> Result<(bool, Vec<String>), E> {
    let Some((acl, stat)) = wire.acl(&path).await.map_err(|error| failure(&wire, &path, error))? else {
        return Ok((false, Vec::new()));
    };
    let (world, mut others): (Vec<_>, Vec<_>) = acl.into_iter().partition(is_world);
    let mut changed = false;
    if !world.is_empty() {
        others.extend(Acl::creator_all().iter().cloned());
        match wire.set_acl(&path, others).await {
            Ok(()) => changed = true,
            Err(ZkError::NoNode) => {}
            // ZooKeeper's administrator has chosen to publish it.
            Err(ZkError::NoAuth) if world.iter().all(|entry| entry.perms == Permission::READ) => {}
            Err(ZkError::NoAuth) => {
                let full = wire.root().full(&path);
                return Err(E::Failed(format!("{full} is world-writable, and this ZooKeeper user may not change its ACL")));
            }
            Err(error) => return Err(failure(&wire, &path, error)),
        }
    }
    let names = if changed || stat.num_children > 0 { calls::children(&wire, &path).await? } else { None };
    Ok((changed, names.unwrap_or_default().iter().map(|name| child_of(&path, name)).collect()))
}
