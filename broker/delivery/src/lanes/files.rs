//! Lanes sorted by their class, and by their order within it.

use std::collections::BTreeSet;

use super::class::{Class, Classes};
use super::naming::LaneId;

#[derive(Debug, PartialEq, Eq)]
pub struct Files {
    lanes: BTreeSet<(Class, u64, LaneId)>,
    counts: [u32; Class::COUNT],
    classes: Classes,
}

impl Default for Files {
    fn default() -> Self {
        Self { lanes: BTreeSet::new(), counts: [0; Class::COUNT], classes: Classes::default() }
    }
}

impl Files {
    /// The classes that have a lane.
    pub const fn classes(&self) -> Classes {
        self.classes
    }

    pub fn count(&self, class: Class) -> usize {
        self.counts.get(usize::from(class.number())).map_or(0, |count| *count as usize)
    }

    pub fn count_all(&self, classes: Classes) -> usize {
        classes.and(self.classes).iter().map(|class| self.count(class)).sum()
    }

    /// The lanes of a class with their order, starting at `from`.
    pub fn iter(&self, class: Class, from: u64) -> impl DoubleEndedIterator<Item = (u64, LaneId)> + '_ {
        self.lanes.range((class, from, 0)..=(class, u64::MAX, LaneId::MAX)).map(|(_, order, id)| (*order, *id))
    }

    /// Adds or removes a lane.
    pub(super) fn set(&mut self, class: Class, order: u64, id: LaneId, is_filed: bool) {
        let Some(count) = self.counts.get_mut(usize::from(class.number())) else { return };
        if is_filed {
            *count += u32::from(self.lanes.insert((class, order, id)));
        } else {
            *count -= u32::from(self.lanes.remove(&(class, order, id)));
        }
        self.classes = if *count > 0 { self.classes.with(class) } else { self.classes.without(Classes::of(class)) };
    }

    pub fn contains(&self, class: Class, order: u64, id: LaneId) -> bool {
        self.lanes.contains(&(class, order, id))
    }

    #[cfg(any(test, feature = "checks"))]
    pub(super) fn len(&self) -> usize {
        self.lanes.len()
    }
}
