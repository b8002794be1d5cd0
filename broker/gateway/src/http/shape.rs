//! The shapes of requests and answers, as the OpenAPI document shows them.

mod event;

use std::borrow::Cow;
use std::collections::BTreeMap;

use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

pub use event::CloudEvent;

/// The schema of a type, by its name, with those that it refers to.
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

    /// Adds the schema, and those that it refers to, to `schemas`.
    pub fn collect(self, schemas: &mut BTreeMap<String, RefOr<Schema>>) {
        let mut found = vec![((self.name)().into_owned(), (self.schema)())];
        (self.nested)(&mut found);
        schemas.extend(found);
    }
}

/// What the body of a request is.
#[derive(Clone, Copy)]
pub enum Takes {
    /// None is looked at.
    Nothing,
    /// JSON; whether it must be there.
    Json(Shape, bool),
    /// Events in any form.
    Events,
    /// A WebAssembly component.
    Component,
    /// A body whose signature is the request's only credential. The handler verifies it.
    Webhook,
}

/// What an answer is when the request is not refused.
#[derive(Clone, Copy)]
pub enum Gives {
    /// JSON.
    Json(u16, Shape),
    /// Any JSON object.
    Object(u16),
    /// No body.
    Nothing(u16),
    /// Text in one of these media types, which the client chooses; JSON is an object.
    Text(&'static [&'static str]),
    /// A WebAssembly component, in place of JSON.
    Component,
    /// Bytes that only the broker can read.
    Bytes,
    /// A stream of JSON, in place of one.
    Stream,
}
