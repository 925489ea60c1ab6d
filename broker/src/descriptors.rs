//! File descriptors: connections and segment files need them, and a limit that is too low shows only under load.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Below so many a start warns.
const LOW: u64 = 4096;
/// macOS reports an unlimited hard limit, but can refuse a soft limit above this, its `OPEN_MAX`.
const FALLBACK: u64 = 10_240;

/// How many descriptors the process may open.
pub(crate) fn limit() -> usize {
    getrlimit(Resource::Nofile).current.and_then(|limit| limit.try_into().ok()).unwrap_or(usize::MAX)
}

/// Raises the soft limit to the hard one, says what it is, and warns when it is low.
pub(crate) fn raise_limit() {
    let limit = raise(getrlimit(Resource::Nofile), |wanted| setrlimit(Resource::Nofile, wanted).is_ok());
    match limit {
        Some(limit) if limit < LOW => {
            tracing::warn!(
                limit,
                event = "descriptor_limit_low",
                "few file descriptors are allowed; every connection and every segment file takes one: raise the limit (ulimit -n)"
            );
        }
        Some(limit) => tracing::info!(limit, "file descriptors"),
        None => {}
    }
}

/// Returns the soft limit that is in effect afterwards. `None` means unlimited.
fn raise(found: Rlimit, try_set: impl Fn(Rlimit) -> bool) -> Option<u64> {
    if try_set(Rlimit { current: found.maximum, ..found }) {
        return found.maximum;
    }
    let is_lower = found.current.is_some_and(|current| current < FALLBACK);
    if is_lower && try_set(Rlimit { current: Some(FALLBACK), ..found }) {
        return Some(FALLBACK);
    }
    found.current
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_limit_falls_back_but_is_never_lowered() {
        let from = |current| Rlimit { current: Some(current), maximum: None };
        let refuse_unlimited = |wanted: Rlimit| wanted.current.is_some();
        assert_eq!(raise(from(256), |_| true), None);
        assert_eq!(raise(from(256), refuse_unlimited), Some(10_240));
        assert_eq!(raise(from(20_000), refuse_unlimited), Some(20_000));
        assert_eq!(raise(from(256), |_| false), Some(256));
    }
}
