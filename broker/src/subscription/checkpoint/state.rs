//! A partition's checkpoint, and how it relates to the stored node.

use hqueue_metadata::{Checkpoint, Discards, Replayed};
use hqueue_protocol::id::MessageId;

use super::pacing::Urgency;

/// A write can take effect only while there is a connection, so few of the attempts during an outage are in doubt.
const MAX_IN_DOUBT: usize = 8;

/// A pulling consumer's commit, which is acknowledged once it is stored.
#[derive(Clone, Copy, Debug)]
pub struct Commit {
    pub id: MessageId,
    /// The node's version at the time of the commit.
    version: i32,
}

/// What the node says about the past. It outlasts seeks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Past {
    pub discards: Discards,
    pub replayed: Option<Replayed>,
}

#[derive(Debug)]
pub struct CheckpointState {
    current: Checkpoint,
    /// The last write that was attempted.
    written: Option<Checkpoint>,
    /// Earlier attempts at the same version, of which one may have taken effect although it failed.
    in_doubt: Vec<Checkpoint>,
    /// The token of the record of waiting messages, which is stored with the checkpoint.
    token: Option<u64>,
    /// Most workers have none.
    past: Option<Box<Past>>,
    /// The most urgent change that is not stored.
    change: Option<Urgency>,
    /// Whether the worker is in the updater's queue of each urgency.
    is_queued: [bool; 2],
    /// The node was deleted or belongs to another worker, and must not be written.
    is_detached: bool,
}

impl CheckpointState {
    pub const fn new(stored: Checkpoint, token: Option<u64>) -> Self {
        Self {
            current: stored,
            written: None,
            in_doubt: Vec::new(),
            token,
            past: None,
            change: None,
            is_queued: [false; 2],
            is_detached: false,
        }
    }

    pub const fn current(&self) -> Checkpoint {
        self.current
    }

    pub fn past(&self) -> Past {
        self.past.as_deref().copied().unwrap_or_default()
    }

    /// It is stored by the next write.
    pub fn set_past(&mut self, past: Past) {
        self.past = (past != Past::default()).then(|| Box::new(past));
    }

    /// Records progress. Returns an urgency if the caller has to queue the worker for a write.
    pub fn advance(&mut self, progress: Checkpoint, token: Option<u64>, urgency: Urgency) -> Option<Urgency> {
        self.follow(progress, token, urgency);
        self.request_write()
    }

    /// Returns an urgency if there is a change for which the caller has to queue the worker.
    pub fn request_write(&mut self) -> Option<Urgency> {
        self.change.filter(|urgency| !self.set_queued(*urgency, true))
    }

    /// Records progress, and leaves it to the next [`advance`](Self::advance) to ask for the write.
    pub fn follow(&mut self, progress: Checkpoint, token: Option<u64>, urgency: Urgency) {
        let next = Checkpoint { began: self.current.began, version: self.current.version, ..progress };
        if std::mem::replace(&mut self.token, token) != token {
            self.change = Some(Urgency::Prompt);
        }
        if std::mem::replace(&mut self.current, next) != next && self.change != Some(Urgency::Prompt) {
            self.change = Some(urgency);
        }
    }

    /// Makes a lazy write that is waiting a prompt one.
    pub fn hurry(&mut self) {
        self.change = self.change.and(Some(Urgency::Prompt));
    }

    pub(super) const fn is_changed(&self) -> bool {
        self.change.is_some()
    }

    /// Whether the only change that is not stored is a lazy one.
    pub(super) fn is_lazy(&self) -> bool {
        self.change == Some(Urgency::Lazy)
    }

    /// Whether a change is not stored without which messages could be repeated.
    pub fn is_urgent(&self) -> bool {
        self.change == Some(Urgency::Prompt)
    }

    /// Returns the previous value.
    pub(super) const fn set_queued(&mut self, urgency: Urgency, is_queued: bool) -> bool {
        let [prompt, lazy] = &mut self.is_queued;
        std::mem::replace(if matches!(urgency, Urgency::Prompt) { prompt } else { lazy }, is_queued)
    }

    /// `is_stored`: the new checkpoint was read from the node.
    pub fn move_to(&mut self, to: Checkpoint, is_stored: bool) {
        let version = if is_stored { to.version } else { self.current.version };
        self.current = self.current.moved_to(Checkpoint { version, ..to });
        self.change = if is_stored { self.change } else { Some(Urgency::Prompt) };
    }

    /// Returns true if someone else wrote the node. If it is our latest write, reports up to where messages are no longer needed.
    pub fn observe(&mut self, node: Checkpoint, on_stored: impl FnOnce(MessageId)) -> bool {
        // A watch can report our write before its reply arrives, or the reply can be lost.
        if self.written.is_some_and(|written| Checkpoint { version: written.version.wrapping_add(1), ..written } == node) {
            self.current.version = self.current.version.max(node.version);
        } else if self.in_doubt.contains(&Checkpoint { version: node.version.wrapping_sub(1), ..node }) {
            self.adopt(node);
        }
        if node.version == self.current.version && !self.is_detached {
            on_stored(node.id.min(self.current.id));
        }
        node.version > self.current.version
    }

    /// Continues from the version of a node that an owner of the partition has written.
    pub fn adopt(&mut self, node: Checkpoint) {
        let is_latest = self.written.is_some_and(|written| Checkpoint { version: node.version, ..written } == node);
        if node.version > self.current.version {
            self.current.version = node.version;
            self.change = if is_latest { self.change } else { Some(Urgency::Prompt) };
        }
    }

    pub const fn commit(&self, id: MessageId) -> Commit {
        Commit { id, version: self.current.version }
    }

    /// Whether the node has every change so far.
    pub fn is_clean(&self) -> bool {
        !self.is_detached && self.change.is_none() && self.written.is_none_or(|written| self.current.version > written.version)
    }

    /// Whether the node covers the commit, or the checkpoint has been moved back since.
    pub fn is_stored(&self, commit: Commit) -> bool {
        let is_confirmed = |written: Checkpoint| self.current.version > written.version;
        let covers = |written: Checkpoint| written.id >= commit.id && written.version >= commit.version && is_confirmed(written);
        !self.is_detached && (self.current.id < commit.id || self.is_clean() || self.written.is_some_and(covers))
    }

    pub const fn is_detached(&self) -> bool {
        self.is_detached
    }

    pub const fn detach(&mut self) {
        self.is_detached = true;
    }

    /// Asks for a write, although the position is unchanged.
    pub const fn touch(&mut self) {
        self.change = Some(Urgency::Prompt);
    }

    /// The same for a write that can wait.
    pub fn touch_lazily(&mut self) {
        self.change.get_or_insert(Urgency::Lazy);
    }

    pub(super) fn mark_dirty(&mut self) -> bool {
        self.change = Some(Urgency::Prompt);
        !self.set_queued(Urgency::Prompt, true)
    }

    pub fn begin_write(&mut self, is_owned: bool) -> Option<Checkpoint> {
        let checkpoint = (self.change.take().is_some() && !self.is_detached).then_some(self.current)?;
        self.change = (!is_owned).then_some(Urgency::Prompt);
        if is_owned {
            let earlier = self.written.replace(checkpoint).filter(|earlier| *earlier != checkpoint);
            self.in_doubt.retain(|attempt| attempt.version == checkpoint.version);
            let has_room = self.in_doubt.len() < MAX_IN_DOUBT;
            self.in_doubt.extend(earlier.filter(|earlier| earlier.version == checkpoint.version && has_room));
        }
        Some(checkpoint)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(timestamp: i64) -> Checkpoint {
        Checkpoint::at(MessageId::new(timestamp, 0))
    }

    #[test]
    fn an_earlier_write_whose_reply_was_lost_is_no_seek() {
        let mut state = CheckpointState::new(at(1), None);
        for timestamp in 2..5 {
            state.advance(at(timestamp), None, Urgency::Prompt);
            state.begin_write(true);
        }
        assert!(state.observe(Checkpoint { version: 1, ..at(1) }, |_| ()), "an operator wrote that");
        assert!(!state.observe(Checkpoint { version: 1, ..at(3) }, |_| ()));
        assert_eq!(state.begin_write(true), Some(Checkpoint { version: 1, ..at(4) }));
    }

    #[test]
    fn a_lazy_change_stays_lazy_until_something_else_changes() {
        let mut state = CheckpointState::new(at(1), None);
        assert_eq!(state.advance(at(2), None, Urgency::Lazy), Some(Urgency::Lazy));
        assert_eq!(state.advance(at(3), None, Urgency::Lazy), None);
        assert_eq!(state.advance(at(3), None, Urgency::Prompt), None);
        assert!(!state.is_stored(state.commit(at(3).id)));
        assert_eq!(state.advance(at(4), None, Urgency::Prompt), Some(Urgency::Prompt));
        assert_eq!(state.begin_write(true), Some(at(4)));
        assert_eq!(state.begin_write(true), None);
    }
}
