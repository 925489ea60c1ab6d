//! The reservation that travels with the messages of a put.

use std::sync::{Arc, Mutex};

use hqueue_budget::Reservation;

/// A put's request and its store each hold a clone, and the memory is returned with the last one. It is empty for as long as the request
/// accounts for the messages.
#[derive(Clone, Debug, Default)]
pub struct PutReservation(Arc<Mutex<Option<Reservation>>>);

impl PutReservation {
    /// Leaves `memory` to the other holders.
    pub fn leave(self, memory: Reservation) {
        if let Ok(mut held) = self.0.lock() {
            *held = Some(memory);
        }
    }
}
