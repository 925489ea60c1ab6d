//! Arithmetic on the optional counts of a status.

pub fn sum(a: Option<i64>, b: Option<i64>) -> Option<i64> {
    Some(a.unwrap_or_default().saturating_add(b.unwrap_or_default()))
}
