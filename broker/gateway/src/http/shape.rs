//! Describes the request and response bodies of routes, for the OpenAPI document.

mod event;

use std::borrow::Cow;
use std::collections::BTreeMap;

use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

pub use event::CloudEvent;

/// The type-erased [`ToSchema`] implementation of a body.
#[derive(Clone, Copy)]
pub struct Shape {
    /// The name of the schema in the OpenAPI document.
    pub name: fn() -> Cow<'static, str>,
    schema: fn() -> RefOr<Schema>,
    nested: fn(&mut Vec<(String, RefOr<Schema>)>),
}

impl Shape {
    /// The schema of `T`.
    pub fn of<T: ToSchema>() -> Self {
        Self {
            name: T::name,
            schema: <T as PartialSchema>::schema,
            nested: T::schemas,
        }
    }

    /// Adds the schema, and all schemas that it refers to, to `schemas`.
    pub fn collect(self, schemas: &mut BTreeMap<String, RefOr<Schema>>) {
        let mut entries = vec![((self.name)().into_owned(), (self.schema)())];
        (self.nested)(&mut entries);
        schemas.extend(entries);
    }
}

/// The kind of body that a route accepts.
#[derive(Clone, Copy)]
pub enum BodyKind {
    /// The route ignores the body.
    Nothing,
    /// A JSON object.
    Json {
        /// The schema of the object.
        shape: Shape,
        /// Whether the request must have a body.
        required: bool,
    },
    /// Events in any CloudEvents mode, or a plain body.
    Events,
    /// A WebAssembly component.
    Component,
    /// The rows of a lookup, as JSON lines.
    Rows,
    /// A body whose signature is the request's only credential. The handler verifies it.
    Webhook,
}

/// A successful response of a route. The numbers are HTTP statuses.
#[derive(Clone, Copy)]
pub enum ResponseKind {
    /// JSON with this schema.
    Json(u16, Shape),
    /// Any JSON object.
    Object(u16),
    /// No body.
    Nothing(u16),
    /// Text in one of these media types, selected by `Accept`. JSON among them is any object.
    Text(&'static [&'static str]),
    /// A WebAssembly component, as an alternative to the JSON response.
    Component,
    /// The rows of a lookup, as an alternative to the JSON response.
    Rows,
    /// Opaque bytes, such as a backup.
    Bytes,
    /// Server-Sent Events, as an alternative to the JSON response.
    Stream,
}
