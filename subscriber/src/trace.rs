//! The reason and the trace of a listener's error, which the broker shows with the attempt.

use std::any::Any;
use std::error::Error;
use std::fmt::Display;
use std::iter::successors;

use crate::delivery::Delivery;

/// The broker keeps no more.
const MAX_BYTES: usize = 4096;
/// Ends a chain of sources that is a cycle.
const MAX_CAUSES: usize = 256;
const GAP: &str = "\n...\n";
/// Precedes each cause in a reason. The broker hides what follows it from the grant `monitor` and from its log.
const CAUSED_BY: &str = "; caused by: ";

/// Adds the error's causes, if it has any, to the result of the current push. The first trace of a push stays.
pub(crate) fn record<E: Display + 'static>(error: &E) {
    if let Some(delivery) = Delivery::current()
        && let Some(trace) = causes(error)
    {
        delivery.progress.trace.get_or_init(|| shorten(trace));
    }
}

/// The error's text, followed by each cause that it does not quote.
pub(crate) fn reason<E: Display + 'static>(error: &E) -> String {
    match sources(error) {
        Some(sources) => sources.fold(error.to_string(), add_cause),
        None => displayed_reason(error),
    }
}

/// Like [`reason`], for an error that shows its causes only in the alternate format.
pub(crate) fn displayed_reason(error: &impl Display) -> String {
    let text = error.to_string();
    alternate_causes(error, &text).into_iter().fold(text, add_cause)
}

fn add_cause(text: String, cause: String) -> String {
    if text.contains(&cause) { text } else { format!("{text}{CAUSED_BY}{cause}") }
}

/// What the alternate format adds to `text`, as `anyhow` does with `: cause`. A format that changes the text is not a list of causes.
fn alternate_causes(error: &impl Display, text: &str) -> Option<String> {
    Some(format!("{error:#}").strip_prefix(text)?.trim_start_matches(':').trim().to_owned())
}

fn causes<E: Display + 'static>(error: &E) -> Option<String> {
    let trace = match sources(error) {
        Some(sources) => sources.fold(error.to_string(), |trace, cause| format!("{trace}\ncaused by: {cause}")),
        None => format!("{error:#}"),
    };
    (trace != error.to_string()).then_some(trace)
}

/// A listener's error need only implement `Display`. Its sources are therefore reachable only in a box, or in the alternate format.
fn sources(error: &dyn Any) -> Option<impl Iterator<Item = String>> {
    let boxed = error.downcast_ref::<Box<dyn Error + Send + Sync>>()?;
    Some(successors(boxed.source(), |&cause| cause.source()).take(MAX_CAUSES).map(ToString::to_string))
}

/// Keeps the start, which says what failed, and the end, which has the root cause.
fn shorten(trace: String) -> String {
    if trace.len() <= MAX_BYTES {
        return trace;
    }
    let half = (MAX_BYTES - GAP.len()) / 2;
    let start = (0..=half).rev().find_map(|end| trace.get(..end)).unwrap_or_default();
    let end = (trace.len() - half..).find_map(|start| trace.get(start..)).unwrap_or_default();
    format!("{start}{GAP}{end}")
}

#[cfg(test)]
mod tests {
    use std::fmt;

    use super::*;
    use crate::ConsumeError;

    #[derive(Debug, thiserror::Error)]
    #[error("cannot send")]
    struct Outer(#[source] std::io::Error);

    struct Report;

    impl Display for Report {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str(if f.alternate() { "cannot send: refused" } else { "cannot send" })
        }
    }

    #[derive(Debug)]
    struct Cycle;

    impl Display for Cycle {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("again")
        }
    }

    impl Error for Cycle {
        fn source(&self) -> Option<&(dyn Error + 'static)> {
            Some(&Self)
        }
    }

    #[test]
    fn a_reason_has_each_cause_once() {
        let boxed = |error: Box<dyn Error + Send + Sync>| reason(&error);
        assert_eq!(boxed(Outer(std::io::Error::other("refused")).into()), "cannot send; caused by: refused");
        assert_eq!(boxed(Outer(std::io::Error::other("cannot send")).into()), "cannot send");
        assert_eq!(boxed(Outer(std::io::Error::other(Cycle)).into()), "cannot send; caused by: again");
        assert_eq!(reason(&Report), "cannot send; caused by: refused");
        assert_eq!(ConsumeError::rejected(Report), ConsumeError::Rejected(reason(&Report)));
        assert_eq!(ConsumeError::failed(Report), ConsumeError::Failed(reason(&Report)));
        assert_eq!(reason(&serde_json::json!([1])), "[1]");
        assert_eq!(reason(&"cannot send"), "cannot send");
    }

    #[test]
    fn only_an_error_with_causes_has_a_trace() {
        let boxed: Box<dyn Error + Send + Sync> = Outer(std::io::Error::other("refused")).into();
        assert_eq!(causes(&boxed).as_deref(), Some("cannot send\ncaused by: refused"));
        assert_eq!(causes(&Report).as_deref(), Some("cannot send: refused"));
        assert_eq!(causes(&"cannot send"), None);
    }

    #[test]
    fn a_long_trace_keeps_whole_characters_of_both_ends() {
        assert_eq!(shorten("x".repeat(MAX_BYTES)).len(), MAX_BYTES);
        let short = shorten(format!("first{}last", "\u{1f980}".repeat(MAX_BYTES)));
        assert!(short.starts_with("first") && short.ends_with("last") && short.contains(GAP));
        assert!((MAX_BYTES - 8..=MAX_BYTES).contains(&short.len()));
    }
}
