//! Actions, and what they answer.

use bytes::Bytes;
use millrace_model::BoxFuture;
use millrace_service::Charge;
use serde::Serialize;

use super::call::Call;
use super::fault::Fault;

/// An action of the API.
pub(crate) struct Action {
    /// Service and name, as metrics have them: `sqs:SendMessage`.
    pub(crate) name: &'static str,
    /// Handles a request.
    pub(crate) run: for<'a> fn(&'a Call) -> BoxFuture<'a, Result<Output, Fault>>,
}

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

impl Action {
    /// The name without the service.
    pub(crate) fn short(&self) -> &'static str {
        self.name
            .split_once(':')
            .map_or(self.name, |(_, name)| name)
    }
}
