//! One route: its path, its handler, and what the served document says of both.

use std::fmt;
use std::future::{Future, ready};

use futures::future::BoxFuture;
use http::Method;

use crate::http::call::Call;
use crate::http::query::Param;
use crate::http::shape::{Gives, Shape, Takes};
use crate::problem::Failure;
use crate::response::Response;

/// Error statuses of a request that a data group serves.
pub const ASK: &[u16] = &[400, 404, 429, 500, 503, 504, 507];
/// The same, for a request with a body.
pub const VERB: &[u16] = &[400, 404, 408, 409, 413, 415, 422, 429, 500, 503, 504, 507];

/// A request that is being handled.
pub type Handled = BoxFuture<'static, Result<Response, Failure>>;

/// What handles a request.
type Handler = Box<dyn Fn(Call) -> Handled + Send + Sync>;

/// One route.
pub struct Route {
    /// `GET` also serves `HEAD`.
    pub method: Method,
    /// A pattern such as `/v1/queues/{queue}`.
    pub path: &'static str,
    /// Its `operationId`.
    pub id: &'static str,
    handler: Handler,
    /// Its place in the table.
    pub index: usize,
    /// The query parameters that it accepts.
    pub query: &'static [Param],
    /// Whether it counts against the bounds of admission: what brings data in does, what takes it
    /// out does not.
    pub(crate) is_held_back: bool,
    /// Whether it honours `If-Match` and `If-None-Match`.
    pub has_version: bool,
    /// Whether it has a JSON body and honours `Idempotency-Key`.
    pub is_keyed: bool,
    /// The request body.
    pub takes: Takes,
    /// The successful responses.
    pub gives: Vec<Gives>,
    /// The statuses of its refusals.
    pub refuses: &'static [u16],
}

/// A route of this method.
pub fn get<F>(path: &'static str, id: &'static str, handler: fn(Call) -> F) -> Route
where
    F: Future<Output = Result<Response, Failure>> + Send + 'static,
{
    Route::new(Method::GET, path, id, handler).never_held_back()
}

/// A route of this method.
pub fn put<F>(path: &'static str, id: &'static str, handler: fn(Call) -> F) -> Route
where
    F: Future<Output = Result<Response, Failure>> + Send + 'static,
{
    Route::new(Method::PUT, path, id, handler)
}

/// A route of this method.
pub fn post<F>(path: &'static str, id: &'static str, handler: fn(Call) -> F) -> Route
where
    F: Future<Output = Result<Response, Failure>> + Send + 'static,
{
    Route::new(Method::POST, path, id, handler)
}

/// A route of this method.
pub fn delete<F>(path: &'static str, id: &'static str, handler: fn(Call) -> F) -> Route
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

    /// Runs the handler. A route without query parameters refuses any here; the handlers of other
    /// routes parse the query themselves.
    pub fn handle(&self, call: Call) -> Handled {
        if self.query.is_empty()
            && let Err(failure) = call.query()
        {
            return Box::pin(ready(Err(failure)));
        }
        (self.handler)(call)
    }

    /// Accepts these query parameters.
    pub fn query(mut self, query: &'static [Param]) -> Self {
        self.query = query;
        self
    }

    /// Exempts the route from admission control.
    pub fn never_held_back(mut self) -> Self {
        self.is_held_back = false;
        self
    }

    /// Honours `If-Match` and `If-None-Match`.
    pub fn versioned(mut self) -> Self {
        self.has_version = true;
        self
    }

    /// Honours `Idempotency-Key`.
    pub fn keyed(mut self) -> Self {
        self.is_keyed = true;
        self
    }

    /// Takes a JSON body.
    pub fn takes<T: utoipa::ToSchema>(mut self, required: bool) -> Self {
        self.takes = Takes::Json(Shape::of::<T>(), required);
        self
    }

    pub(crate) fn takes_events(mut self) -> Self {
        self.takes = Takes::Events;
        self
    }

    /// Takes a signed body from an unauthenticated sender, which gets no share of the budgets yet.
    pub(crate) fn takes_webhook(mut self) -> Self {
        self.takes = Takes::Webhook;
        self.never_held_back()
    }

    /// Takes a WebAssembly component.
    pub fn takes_component(mut self) -> Self {
        self.takes = Takes::Component;
        self
    }

    /// Adds a JSON response.
    pub fn gives<T: utoipa::ToSchema>(mut self, status: u16) -> Self {
        self.gives.push(Gives::Json(status, Shape::of::<T>()));
        self
    }

    /// Adds a response without a body.
    pub fn gives_nothing(mut self, status: u16) -> Self {
        self.gives.push(Gives::Nothing(status));
        self
    }

    /// Adds a JSON response without a schema.
    pub fn gives_object(mut self, status: u16) -> Self {
        self.gives.push(Gives::Object(status));
        self
    }

    /// Adds a text response in one of these media types.
    pub fn gives_text(mut self, media_types: &'static [&'static str]) -> Self {
        self.gives.push(Gives::Text(media_types));
        self
    }

    /// Adds a binary response.
    pub fn gives_bytes(mut self) -> Self {
        self.gives.push(Gives::Bytes);
        self
    }

    /// Offers a WebAssembly component as an alternative to JSON.
    pub fn or_gives_component(mut self) -> Self {
        self.gives.push(Gives::Component);
        self
    }

    /// Offers an event stream as an alternative to JSON.
    pub fn or_gives_stream(mut self) -> Self {
        self.gives.push(Gives::Stream);
        self
    }

    /// Declares the error statuses.
    pub fn refuses(mut self, refuses: &'static [u16]) -> Self {
        self.refuses = refuses;
        self
    }
}

impl fmt::Debug for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.method, self.path)
    }
}
