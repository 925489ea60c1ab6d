//! The W3C trace context of a request, which its messages inherit.

use axum::http::HeaderMap;

const MAX_STATE_BYTES: usize = 512;
/// What a stored header takes besides its value.
const HEADER_OVERHEAD: usize = 24;
/// Memory is reserved by the size of a request, so the copies must not multiply that size.
const FREE_BYTES: usize = 64 << 10;
const MAX_COPIED_BYTES: usize = 1 << 20;

#[derive(Clone, Copy, Default)]
pub(super) struct TraceContext<'a> {
    parent: &'a [u8],
    state: Option<&'a [u8]>,
    /// How many more messages get it.
    copies: usize,
}

impl<'a> TraceContext<'a> {
    /// An invalid `traceparent` is ignored, as the standard requires. `room` is how much the stored messages may still grow.
    pub(super) fn of(headers: &'a HeaderMap, body_bytes: usize, room: usize) -> Self {
        let header = |name| headers.get(name).map(axum::http::HeaderValue::as_bytes);
        let Some(parent) = header("traceparent").filter(|parent| is_valid(parent)) else { return Self::default() };
        let state = header("tracestate").filter(|state| (1..=MAX_STATE_BYTES).contains(&state.len()));
        let size = parent.len() + state.map_or(0, <[u8]>::len) + 2 * HEADER_OVERHEAD;
        Self { parent, state, copies: (FREE_BYTES + body_bytes).min(MAX_COPIED_BYTES).min(room) / size }
    }

    /// Adds the context to a message that has none of its own.
    pub(super) fn add_to<'h>(&mut self, headers: &mut Vec<(&'h str, &'h [u8])>)
    where
        'a: 'h,
    {
        let is_trace = |name: &str| name.eq_ignore_ascii_case("traceparent") || name.eq_ignore_ascii_case("tracestate");
        if self.copies > 0 && !headers.iter().any(|(name, _)| is_trace(name)) {
            self.copies -= 1;
            headers.push(("traceparent", self.parent));
            headers.extend(self.state.map(|state| ("tracestate", state)));
        }
    }
}

/// `version-trace-span-flags`, in hexadecimal.
fn is_valid(parent: &[u8]) -> bool {
    let fields = || parent.split(|byte| *byte == b'-');
    fields().map(<[u8]>::len).eq([2, 32, 16, 2]) && fields().flatten().all(u8::is_ascii_hexdigit)
}
