//! Sends the keys that have had a turn to the back of the line.
//!
//! That happens when a message has been handled, and not when its call begins. A worker gives back the jobs of a batch that it cannot
//! start soon, and their keys must keep their places.

use smallvec::SmallVec;

use super::class::Class;
use super::naming::{Group, LaneId};
use super::set::Lanes;
use super::turns::Round;
use crate::tasks::TopicId;

/// Where the keys of a call wait afterwards. It is fixed when the call begins, or the last keys of a round would miss the next one.
#[derive(Clone, Copy, Debug, Default)]
pub struct NextTurn {
    pub pool: Option<TopicId>,
    pub round: Round,
}

/// Moves a parallel key or topic to the back of the line in every pool. In each, its oldest clean lane stands for all the others.
pub fn requeue_group(lanes: &mut Lanes, group: Group, next: NextTurn) {
    let index = lanes.index();
    let misplaced = |topic| {
        let pool = index.pool(topic)?;
        let (_, id) = pool.groups()?.members(group, Class::FIRST, 0).next()?;
        let round = if topic == next.pool { next.round } else { pool.turns().round().next() };
        (lanes.get(id)?.round != Some(round)).then_some((id, round))
    };
    let fronts: SmallVec<[(LaneId, Round); 2]> = index.pools_of(group).filter_map(misplaced).collect();
    for (id, round) in fronts {
        lanes.adjust(id, |lane| lane.round = Some(round));
    }
}
