//! The topic and the key by which a request selects jobs.

use hqueue_protocol::generated::TJobSelector;
use serde::Deserialize;

use super::invalid_body::Example;

/// Selects the jobs that match every field that is given. At least one is required.
#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct Selector {
    /// The topic, which is the name of the task. `task` is an alias.
    #[serde(alias = "task")]
    pub topic: Option<String>,
    /// An empty key selects the jobs that have none.
    pub key: Option<String>,
}

impl Example for Selector {
    const EXAMPLE: &'static str = r#"{"topic": "send_newsletter", "key": "customer-7"}"#;
}

impl From<Selector> for TJobSelector {
    fn from(selector: Selector) -> Self {
        Self::new(selector.topic.map(String::into_bytes), selector.key.map(String::into_bytes), None)
    }
}
