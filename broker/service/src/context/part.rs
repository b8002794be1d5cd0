//! The common form of the parts of the service.

use std::fmt;
use std::sync::Arc;

use super::Context;

/// One part of the service, such as [`Messaging`](crate::Messaging), bound to a [`Context`].
///
/// `S` holds the part's own state and the states of the lower parts that it calls, so its fields
/// list all that the part can reach. A `ServiceHandle` is two references, and is passed by value.
pub struct ServiceHandle<'a, S> {
    pub(crate) context: &'a Context,
    pub(crate) state: &'a Arc<S>,
}

impl<'a, S> ServiceHandle<'a, S> {
    pub(crate) fn new(context: &'a Context, state: &'a Arc<S>) -> Self {
        Self { context, state }
    }

    /// Returns this part in another context, such as that of another account.
    pub(crate) fn with(self, context: &'a Context) -> Self {
        Self { context, ..self }
    }

    /// Returns an owned copy, for a task or stream that outlives the call.
    pub(crate) fn owned(self) -> OwnedPart<S> {
        OwnedPart {
            context: self.context.clone(),
            state: Arc::clone(self.state),
        }
    }
}

impl<S> Clone for ServiceHandle<'_, S> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<S> Copy for ServiceHandle<'_, S> {}

impl<S> fmt::Debug for ServiceHandle<'_, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Part").field(self.context).finish()
    }
}

/// A [`ServiceHandle`] that owns its context and state.
pub(crate) struct OwnedPart<S> {
    context: Context,
    state: Arc<S>,
}

impl<S> OwnedPart<S> {
    pub(crate) fn part(&self) -> ServiceHandle<'_, S> {
        ServiceHandle::new(&self.context, &self.state)
    }
}

impl<S> Clone for OwnedPart<S> {
    fn clone(&self) -> Self {
        self.part().owned()
    }
}
