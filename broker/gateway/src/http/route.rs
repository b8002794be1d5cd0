//! [`Route`]: a path, its handler, and the metadata from which the OpenAPI document is generated.

use std::fmt;
use std::future::{Future, ready};

use futures::future::BoxFuture;
use http::Method;

use crate::http::call::Call;
use crate::http::query::Param;
use crate::http::shape::{BodyKind, ResponseKind, Shape};
use crate::problem::Failure;
use crate::response::Response;

/// Error statuses of a request that a data group serves.
pub const READ_ERRORS: &[u16] = &[400, 404, 429, 500, 503, 504, 507];
/// Error statuses of such a request if it has a body.
pub const WRITE_ERRORS: &[u16] = &[400, 404, 408, 409, 413, 415, 422, 429, 500, 503, 504, 507];

/// The future that a handler returns.
pub type HandlerFuture = BoxFuture<'static, Result<Response, Failure>>;

type Handler = Box<dyn Fn(Call) -> HandlerFuture + Send + Sync>;

/// An entry of the route table. Create it with [`get`], [`put`], [`post`] or [`delete`].
pub struct Route {
    /// `GET` also serves `HEAD`.
    pub method: Method,
    /// A pattern such as `/v1/queues/{queue}`.
    pub path: &'static str,
    /// Its `operationId`.
    pub id: &'static str,
    handler: Handler,
    /// The position in the route table, which also indexes the route's metrics.
    pub index: usize,
    /// The query parameters that it accepts.
    pub query: &'static [Param],
    /// Whether the route is refused under load. Routes that add data are, and routes that read or
    /// remove data are not.
    pub(crate) needs_admission: bool,
    /// Whether it honours `If-Match` and `If-None-Match`.
    pub has_version: bool,
    /// Whether it has a JSON body and honours `Idempotency-Key`.
    pub is_keyed: bool,
    /// The request body.
    pub body_kind: BodyKind,
    /// The successful responses.
    pub responses: Vec<ResponseKind>,
    /// The error statuses.
    pub error_statuses: &'static [u16],
}

/// Creates a `GET` route, which is exempt from admission control.
pub fn get<F>(path: &'static str, id: &'static str, handler: fn(Call) -> F) -> Route
where
    F: Future<Output = Result<Response, Failure>> + Send + 'static,
{
    Route::new(Method::GET, path, id, handler).always_admitted()
}

/// Creates a `PUT` route.
pub fn put<F>(path: &'static str, id: &'static str, handler: fn(Call) -> F) -> Route
where
    F: Future<Output = Result<Response, Failure>> + Send + 'static,
{
    Route::new(Method::PUT, path, id, handler)
}

/// Creates a `POST` route.
pub fn post<F>(path: &'static str, id: &'static str, handler: fn(Call) -> F) -> Route
where
    F: Future<Output = Result<Response, Failure>> + Send + 'static,
{
    Route::new(Method::POST, path, id, handler)
}

/// Creates a `DELETE` route.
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
            needs_admission: true,
            has_version: false,
            is_keyed: false,
            body_kind: BodyKind::Nothing,
            responses: Vec::new(),
            error_statuses: &[],
        }
    }

    /// Runs the handler. A route without query parameters refuses any here; the handlers of other
    /// routes parse the query themselves. The sender of a webhook may add what it likes.
    pub fn handle(&self, call: Call) -> HandlerFuture {
        if self.query.is_empty()
            && !matches!(self.body_kind, BodyKind::Webhook)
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
    pub fn always_admitted(mut self) -> Self {
        self.needs_admission = false;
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
        self.body_kind = BodyKind::Json {
            shape: Shape::of::<T>(),
            required,
        };
        self
    }

    pub(crate) fn takes_events(mut self) -> Self {
        self.body_kind = BodyKind::Events;
        self
    }

    /// Takes a signed body from an unauthenticated sender. The handler applies admission control
    /// after it has verified the signature.
    pub(crate) fn takes_webhook(mut self) -> Self {
        self.body_kind = BodyKind::Webhook;
        self.always_admitted()
    }

    /// Takes a WebAssembly component.
    pub fn takes_component(mut self) -> Self {
        self.body_kind = BodyKind::Component;
        self
    }

    /// Takes the rows of a lookup.
    pub fn takes_rows(mut self) -> Self {
        self.body_kind = BodyKind::Rows;
        self
    }

    /// Adds a JSON response.
    pub fn returns<T: utoipa::ToSchema>(mut self, status: u16) -> Self {
        self.responses
            .push(ResponseKind::Json(status, Shape::of::<T>()));
        self
    }

    /// Adds a response without a body.
    pub fn returns_nothing(mut self, status: u16) -> Self {
        self.responses.push(ResponseKind::Nothing(status));
        self
    }

    /// Adds a JSON response without a schema.
    pub fn returns_object(mut self, status: u16) -> Self {
        self.responses.push(ResponseKind::Object(status));
        self
    }

    /// Adds a text response in one of these media types.
    pub fn returns_text(mut self, media_types: &'static [&'static str]) -> Self {
        self.responses.push(ResponseKind::Text(media_types));
        self
    }

    /// Adds a binary response.
    pub fn returns_bytes(mut self) -> Self {
        self.responses.push(ResponseKind::Bytes);
        self
    }

    /// Offers a WebAssembly component as an alternative to JSON.
    pub fn or_returns_component(mut self) -> Self {
        self.responses.push(ResponseKind::Component);
        self
    }

    /// Offers the rows of a lookup as an alternative to JSON.
    pub fn or_returns_rows(mut self) -> Self {
        self.responses.push(ResponseKind::Rows);
        self
    }

    /// Offers an event stream as an alternative to JSON.
    pub fn or_returns_stream(mut self) -> Self {
        self.responses.push(ResponseKind::Stream);
        self
    }

    /// Declares the error statuses.
    pub fn errors(mut self, error_statuses: &'static [u16]) -> Self {
        self.error_statuses = error_statuses;
        self
    }
}

impl fmt::Debug for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.method, self.path)
    }
}
