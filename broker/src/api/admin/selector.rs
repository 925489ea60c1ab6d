//! Validates the selector of a request.

use hqueue_json::JobSelector;
use hqueue_metadata::check_topics;
use hqueue_protocol::generated::TJobSelector;

use crate::refusal::Refusal;

/// An empty selector is rejected unless it says `all`, so that no command selects every job by accident.
pub fn read_selector(selector: TJobSelector) -> Result<JobSelector, Refusal> {
    let may_select_all = selector.all == Some(true);
    let selector = JobSelector::from(selector);
    if selector.selects_all() && !may_select_all {
        return Err(Refusal::invalid("select jobs with a topic, a key or both"));
    }
    check_topics(selector.topic.iter().cloned().collect()).map_err(Refusal::invalid)?;
    Ok(selector)
}
