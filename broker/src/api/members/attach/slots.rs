//! The slots of a worker that has more than `connections` can express.

use hqueue_metadata::MAX_CONNECTIONS;
use hqueue_protocol::generated::TRegistration;

use crate::refusal::Refusal;
use crate::subscription::Worker;

#[derive(Debug, Default)]
pub(super) struct Grant {
    pub(super) slots: Option<u32>,
    /// Says why there are fewer than the worker has.
    pub(super) warning: Option<String>,
}

/// Validates the request's slots, and makes its `connections` agree with them. The broker has the memory for `affordable` slots.
pub(super) fn grant(request: &mut TRegistration, affordable: u32) -> Result<Grant, Refusal> {
    // The default of some generated code is 0.
    let Some(wanted) = request.slots.filter(|slots| *slots != 0) else { return Ok(Grant::default()) };
    let Ok(wanted @ ..=Worker::MAX_SLOTS) = u32::try_from(wanted) else {
        return Err(Refusal::invalid(format!("invalid slots {wanted}: expected 1 to {}", Worker::MAX_SLOTS)));
    };
    if request.worker_i_d.is_none() {
        return Err(Refusal::invalid("a number of slots needs a worker id"));
    }
    request.connections = Some(wanted.min(MAX_CONNECTIONS.into()).to_string());
    request.connections_is_default = None;
    let warning = (wanted > affordable).then(|| {
        format!("the broker has the memory to fill only {affordable} of the worker's {wanted} slots: raise its --memory-limit")
    });
    Ok(Grant { slots: Some(wanted.min(affordable)), warning })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(slots: i32) -> TRegistration {
        TRegistration { worker_i_d: Some("w".to_owned()), slots: Some(slots), ..TRegistration::default() }
    }

    #[test]
    fn slots_are_limited_by_memory_and_stored_as_256_connections() {
        for (wanted, granted, is_warned) in [(257, 257, false), (4000, 4000, false), (10_000, 4000, true)] {
            let mut request = request(wanted);
            let Grant { slots, warning } = grant(&mut request, 4000).unwrap();
            assert_eq!((slots, warning.is_some()), (Some(granted), is_warned));
            assert_eq!(request.connections.as_deref(), Some("256"));
        }
        assert_eq!(grant(&mut request(0), 4000).unwrap().slots, None);
    }

    #[test]
    fn invalid_slots_are_refused() {
        for mut request in [request(-1), request(10_001), TRegistration { worker_i_d: None, ..request(300) }] {
            assert!(grant(&mut request, 4000).is_err(), "{request:?}");
        }
    }
}
