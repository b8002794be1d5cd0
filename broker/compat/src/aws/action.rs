//! The type of AWS actions, and their output.

use bytes::Bytes;
use millrace_service::MemoryReservation;
use serde::Serialize;

use super::call::Call;
use super::fault::Fault;

pub(crate) type Action = crate::action::Action<Call, Result<Output, Fault>>;

/// A response shape as JSON text. It is converted to XML for query protocol clients.
#[derive(Debug)]
pub(crate) struct Output(pub(crate) Bytes);

impl Output {
    pub(crate) fn new<T: Serialize + ?Sized>(shape: &T) -> Self {
        let text = serde_json::to_vec(shape);
        Self(text.expect("shapes have string keys").into())
    }

    /// Holds a memory charge until the output is dropped.
    pub(crate) fn with_charge(self, reservation: MemoryReservation) -> Self {
        Self(reservation.hold(self.0))
    }

    pub(crate) fn empty() -> Self {
        Self(Bytes::from_static(b"{}"))
    }
}
