//! Merges sorted streams of changes.

use std::io;

use crate::delayed::{Change, Value};
use crate::log::layout::table_kind::TableKind;

pub(crate) type Source<'a> = Box<dyn Iterator<Item = io::Result<Change>> + 'a>;

/// Yields the newest change of each key, in key order. `sources` are ordered from oldest to newest.
pub(super) fn merge<'a>(sources: impl Iterator<Item = Source<'a>>, kind: TableKind) -> impl Iterator<Item = io::Result<Change>> {
    merge_with(sources, move |newer| Change { value: superseding(newer.value, kind), ..newer })
}

/// Like [`merge`], and applies `supersede` to each change that replaces another.
pub(crate) fn merge_with<'a>(
    sources: impl Iterator<Item = Source<'a>>,
    supersede: impl Fn(Change) -> Change,
) -> impl Iterator<Item = io::Result<Change>> {
    let mut sources: Vec<_> = sources.map(Iterator::peekable).collect();
    std::iter::from_fn(move || {
        if let Some(error) = sources.iter_mut().find_map(|source| source.next_if(Result::is_err)) {
            return Some(error);
        }
        let key = sources.iter_mut().filter_map(|source| Some(&source.peek()?.as_ref().ok()?.key)).min()?.clone();
        let has_key = |change: &io::Result<Change>| change.as_ref().is_ok_and(|change| change.key == key);
        let versions = sources.iter_mut().filter_map(|source| source.next_if(has_key)?.ok());
        versions.reduce(|_, newer| supersede(newer)).map(Ok)
    })
}

/// A deletion has nothing more to free once the row that it replaces is dropped. The rows of waiting messages are overwritten all
/// the time, so older runs may have further versions of them.
pub(super) fn superseding(value: Value, kind: TableKind) -> Value {
    if kind == TableKind::Delayed && matches!(value, Value::Deleted { .. }) { Value::Deleted { freed: 0 } } else { value }
}
