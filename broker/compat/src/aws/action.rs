//! Actions, and what they answer.

use bytes::Bytes;
use millrace_service::Charge;
use serde::Serialize;

use super::call::Call;
use super::fault::Fault;

/// An action of the API.
pub(crate) type Action = crate::action::Action<Call, Result<Output, Fault>>;

/// An answer: the JSON text of its shape. Clients of the query protocol get it as XML.
#[derive(Debug)]
pub(crate) struct Output(pub(crate) Bytes);

impl Output {
    /// The answer with this shape.
    pub(crate) fn of<T: Serialize + ?Sized>(shape: &T) -> Self {
        let text = serde_json::to_vec(shape);
        Self(
            text.expect("shapes have string keys, and memory takes all")
                .into(),
        )
    }

    /// Ties a memory charge to the answer, until the answer is dropped.
    pub(crate) fn held(self, charge: Charge) -> Self {
        Self(charge.hold(self.0))
    }

    /// An empty answer.
    pub(crate) fn nothing() -> Self {
        Self(Bytes::from_static(b"{}"))
    }
}
