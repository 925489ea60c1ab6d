//! Finds integers beyond 64 bits that `serde_json` has silently rounded, as it does for a `Value`.

use std::ops::Range;

use serde::de::DeserializeOwned;

/// A shorter integer fits into 64 bits.
const MIN_LENGTH: usize = 20;
/// Each check decodes the value again, which would take quadratic time for a long list of `u128`.
const MAX_CHECKS: usize = 32;

/// Returns an integer of this valid JSON that `A` holds as another number.
pub(super) fn find_rounded<A: DeserializeOwned>(json: &str) -> Option<&str> {
    let accepts = |place: &Range<usize>, number: &str| {
        let mut changed = json.to_owned();
        changed.replace_range(place.clone(), number);
        serde_json::from_str::<A>(&changed).is_ok()
    };
    // An integer field accepts neither number. One that is ignored or kept as text accepts both.
    let is_float = |place: &Range<usize>| accepts(place, "0.5") && !accepts(place, "1e999");
    json.get(wide_integers(json).into_iter().take(MAX_CHECKS).find(is_float)?)
}

fn wide_integers(json: &str) -> Vec<Range<usize>> {
    let mut found = Vec::new();
    let mut bytes = json.bytes().enumerate().peekable();
    let mut is_in_string = false;
    while let Some((start, byte)) = bytes.next() {
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' => _ = bytes.next(),
            b'-' | b'0'..=b'9' if !is_in_string => {
                let mut end = start + 1;
                while bytes.next_if(|(_, next)| next.is_ascii_digit() || b".eE+-".contains(next)).is_some() {
                    end += 1;
                }
                if json.get(start..end).is_some_and(is_wide) {
                    found.push(start..end);
                }
            }
            _ => {}
        }
    }
    found
}

/// JavaScript and Go write large floats like integers, so one that a float prints back is not wide. Nor is one that it holds exactly.
fn is_wide(number: &str) -> bool {
    number.len() >= MIN_LENGTH
        && !number.contains(['.', 'e', 'E'])
        && number.parse::<i64>().is_err()
        && number.parse::<u64>().is_err()
        && number.parse::<f64>().is_ok_and(|float| float.to_string() != number && format!("{float:.0}") != number)
}
