//! The metadata servers: nodes, sessions and watches.

use std::collections::BTreeMap;
use std::time::Duration;

use hqueue_coordination::{CoordinationError as E, Created, Node, NodeKind, ROOT, child_of, parent_of, with_number};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::time::Moment;

/// What a watch waits for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Interest {
    Node(String),
    Children(String),
}

#[derive(Debug, Default)]
pub struct Server {
    /// Each node, and when it was created.
    nodes: BTreeMap<String, (Node, Moment)>,
    sessions: BTreeMap<i64, Session>,
    /// A watch fires when its sender is dropped.
    watches: BTreeMap<Interest, Vec<oneshot::Sender<()>>>,
    /// How often each path has been created.
    creations: BTreeMap<String, usize>,
    last_session: i64,
    last_sequential: u32,
}

#[derive(Debug)]
struct Session {
    timeout: Duration,
    expires: Instant,
}

impl Server {
    pub fn begin_session(&mut self, timeout: Duration) -> i64 {
        self.last_session += 1;
        self.sessions.insert(self.last_session, Session { timeout, expires: Instant::now() + timeout });
        self.last_session
    }

    pub fn end_session(&mut self, session: i64) {
        self.sessions.remove(&session);
        let held = self.nodes.iter().filter(|(_, (node, _))| node.owner_session == Some(session));
        for path in held.map(|(path, _)| path.clone()).collect::<Vec<_>>() {
            self.nodes.remove(&path);
            self.came_or_went(&path);
        }
    }

    fn expire(&mut self) {
        let now = Instant::now();
        while let Some((&id, _)) = self.sessions.iter().find(|(_, session)| session.expires <= now) {
            self.end_session(id);
        }
    }

    /// Renews a session. Every request does this first.
    pub fn ping(&mut self, session: i64) -> Result<(), E> {
        self.expire();
        let session = self.sessions.get_mut(&session).ok_or_else(|| E::Away("the session has expired".to_owned()))?;
        session.expires = Instant::now() + session.timeout;
        Ok(())
    }

    pub fn create(&mut self, session: i64, path: &str, payload: &[u8], kind: NodeKind) -> Result<Created, E> {
        if let Some(parent) = parent_of(path).filter(|parent| !self.exists(parent)) {
            return Err(E::NoNode(parent.to_owned()));
        }
        self.last_sequential += 1;
        let path = if kind == NodeKind::EphemeralSequential { with_number(path, self.last_sequential) } else { path.to_owned() };
        if self.exists(&path) {
            return Err(E::NodeExists(path));
        }
        let owner_session = (kind != NodeKind::Persistent).then_some(session);
        self.nodes.insert(path.clone(), (Node { payload: payload.to_vec(), version: 0, owner_session }, Moment::now()));
        self.came_or_went(&path);
        *self.creations.entry(path.clone()).or_default() += 1;
        Ok(Created { path, session: owner_session })
    }

    pub fn creations(&self, path: &str) -> usize {
        self.creations.get(path).copied().unwrap_or(0)
    }

    fn exists(&self, path: &str) -> bool {
        path == ROOT || self.nodes.contains_key(path)
    }

    pub fn get(&self, path: &str) -> Option<Node> {
        self.nodes.get(path).map(|(node, _)| node.clone())
    }

    pub fn children(&self, path: &str) -> Option<Vec<String>> {
        let prefix = child_of(path, "");
        let below = self.nodes.range(prefix.clone()..).map_while(|(path, _)| path.strip_prefix(&prefix));
        self.exists(path).then(|| below.filter(|name| !name.contains('/')).map(str::to_owned).collect())
    }

    pub fn set(&mut self, path: &str, payload: &[u8], version: Option<i32>) -> Result<i32, E> {
        let node = self.find(path, version)?;
        let version = node.version + 1;
        (node.payload, node.version) = (payload.to_vec(), version);
        self.watches.remove(&Interest::Node(path.to_owned()));
        Ok(version)
    }

    /// Takes a node back to an earlier payload and version, as the promotion of an asynchronous standby does.
    pub fn roll_back(&mut self, path: &str, earlier: Node) {
        *self.find(path, None).unwrap() = earlier;
    }

    pub fn delete(&mut self, path: &str, version: Option<i32>) -> Result<(), E> {
        self.find(path, version)?;
        if self.children(path).is_some_and(|children| !children.is_empty()) {
            return Err(E::NotEmpty(path.to_owned()));
        }
        self.nodes.remove(path);
        self.came_or_went(path);
        Ok(())
    }

    fn find(&mut self, path: &str, version: Option<i32>) -> Result<&mut Node, E> {
        let (node, _) = self.nodes.get_mut(path).ok_or_else(|| E::NoNode(path.to_owned()))?;
        match version {
            Some(wanted) if wanted != node.version => Err(E::BadVersion { path: path.to_owned(), wanted, found: node.version }),
            _ => Ok(node),
        }
    }

    /// The receiver completes at the next change.
    pub fn watch(&mut self, interest: Interest) -> oneshot::Receiver<()> {
        let (sender, changed) = oneshot::channel();
        self.watches.entry(interest).or_default().push(sender);
        changed
    }

    fn came_or_went(&mut self, path: &str) {
        self.watches.remove(&Interest::Node(path.to_owned()));
        self.watches.remove(&Interest::Children(path.to_owned()));
        self.watches.remove(&Interest::Children(parent_of(path).unwrap_or(ROOT).to_owned()));
    }

    /// The session that holds a node now, and since when. No broker can know this for certain.
    pub fn holder_since(&mut self, path: &str) -> Option<(i64, Moment)> {
        self.expire();
        self.nodes.get(path).and_then(|(node, since)| Some((node.owner_session?, *since)))
    }
}
