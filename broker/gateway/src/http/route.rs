//! One route: its path, its handler, and what the served document says of both.

use std::fmt;
use std::future::Future;

use futures::future::BoxFuture;
use http::Method;

use crate::http::call::Call;
use crate::http::query::Param;
use crate::http::shape::{Gives, Shape, Takes};
use crate::problem::Failure;
use crate::response::Response;

/// A request that is being handled.
pub(crate) type Handled = BoxFuture<'static, Result<Response, Failure>>;

/// What handles a request.
type Handler = Box<dyn Fn(Call) -> Handled + Send + Sync>;

/// One route.
pub(crate) struct Route {
    pub(crate) method: Method,
    pub(crate) path: &'static str,
    /// Its `operationId`.
    pub(crate) id: &'static str,
    pub(crate) handler: Handler,
    /// Its place in the table.
    pub(crate) index: usize,
    pub(crate) query: &'static [Param],
    /// Whether it counts against the bounds of admission: what brings data in does, what takes it
    /// out does not.
    pub(crate) is_held_back: bool,
    /// Whether it honours `If-Match` and `If-None-Match`.
    pub(crate) has_version: bool,
    /// Whether it has a JSON body and honours `Idempotency-Key`.
    pub(crate) is_keyed: bool,
    pub(crate) takes: Takes,
    pub(crate) gives: Vec<Gives>,
    /// The statuses of its refusals.
    pub(crate) refuses: &'static [u16],
}

/// A route of this method.
pub(crate) fn get<F>(path: &'static str, id: &'static str, handler: fn(Call) -> F) -> Route
where
    F: Future<Output = Result<Response, Failure>> + Send + 'static,
{
    Route::new(Method::GET, path, id, handler).never_held_back()
}

/// A route of this method.
pub(crate) fn put<F>(path: &'static str, id: &'static str, handler: fn(Call) -> F) -> Route
where
    F: Future<Output = Result<Response, Failure>> + Send + 'static,
{
    Route::new(Method::PUT, path, id, handler)
}

/// A route of this method.
pub(crate) fn post<F>(path: &'static str, id: &'static str, handler: fn(Call) -> F) -> Route
where
    F: Future<Output = Result<Response, Failure>> + Send + 'static,
{
    Route::new(Method::POST, path, id, handler)
}

/// A route of this method.
pub(crate) fn delete<F>(path: &'static str, id: &'static str, handler: fn(Call) -> F) -> Route
where
    F: Future<Output = Result<Response, Failure>> + Send + 'static,
{
    Route::new(Method::DELETE, path, id, handler)
}

impl Route {
    fn new<F>(method: Method, path: &'static str, id: &'static str, handler: fn(Call) -> F) -> Self
    where
        F: Future<Output = Result<Response, Failure>> + Send + 'static,
    {
        Self {
            method,
            path,
            id,
            handler: Box::new(move |call| Box::pin(handler(call))),
            index: 0,
            query: &[],
            is_held_back: true,
            has_version: false,
            is_keyed: false,
            takes: Takes::Nothing,
            gives: Vec::new(),
            refuses: &[],
        }
    }

    pub(crate) fn query(mut self, query: &'static [Param]) -> Self {
        self.query = query;
        self
    }

    pub(crate) fn never_held_back(mut self) -> Self {
        self.is_held_back = false;
        self
    }

    pub(crate) fn versioned(mut self) -> Self {
        self.has_version = true;
        self
    }

    pub(crate) fn keyed(mut self) -> Self {
        self.is_keyed = true;
        self
    }

    pub(crate) fn takes<T: utoipa::ToSchema>(mut self, required: bool) -> Self {
        self.takes = Takes::Json(Shape::of::<T>(), required);
        self
    }

    pub(crate) fn takes_events(mut self) -> Self {
        self.takes = Takes::Events;
        self
    }

    pub(crate) fn takes_component(mut self) -> Self {
        self.takes = Takes::Component;
        self
    }

    pub(crate) fn gives<T: utoipa::ToSchema>(mut self, status: u16) -> Self {
        self.gives.push(Gives::Json(status, Shape::of::<T>()));
        self
    }

    pub(crate) fn gives_nothing(mut self, status: u16) -> Self {
        self.gives.push(Gives::Nothing(status));
        self
    }

    pub(crate) fn gives_object(mut self, status: u16) -> Self {
        self.gives.push(Gives::Object(status));
        self
    }

    pub(crate) fn gives_text(mut self, media_types: &'static [&'static str]) -> Self {
        self.gives.push(Gives::Text(media_types));
        self
    }

    pub(crate) fn gives_bytes(mut self) -> Self {
        self.gives.push(Gives::Bytes);
        self
    }

    pub(crate) fn or_gives_component(mut self) -> Self {
        self.gives.push(Gives::Component);
        self
    }

    pub(crate) fn or_gives_stream(mut self) -> Self {
        self.gives.push(Gives::Stream);
        self
    }

    pub(crate) fn refuses(mut self, refuses: &'static [u16]) -> Self {
        self.refuses = refuses;
        self
    }
}

impl fmt::Debug for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.method, self.path)
    }
}
