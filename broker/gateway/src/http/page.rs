//! Paginated list responses, and their OpenAPI schemas.

use std::borrow::Cow;

use millrace_model::limit;
use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};
use utoipa::openapi::schema::{ArrayBuilder, ObjectBuilder, Type};
use utoipa::openapi::{Ref, RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

use crate::problem::Failure;

/// A page of a list.
#[derive(Debug, Serialize)]
pub struct Page<T> {
    /// The items, in order.
    pub items: Vec<T>,
    /// The value of `after` for the next page; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

impl<T: ToSchema> PartialSchema for Page<T> {
    fn schema() -> RefOr<Schema> {
        let items = ArrayBuilder::new().items(Ref::from_schema_name(T::name()));
        let next = ObjectBuilder::new()
            .schema_type(Type::String)
            .description(Some(
                "The value of `after` for the next page; absent on the last page.",
            ));
        let page = ObjectBuilder::new()
            .property("items", items)
            .property("next", next);
        page.required("items").into()
    }
}

impl<T: ToSchema> ToSchema for Page<T> {
    fn name() -> Cow<'static, str> {
        format!("{}Page", T::name()).into()
    }

    fn schemas(schemas: &mut Vec<(String, RefOr<Schema>)>) {
        schemas.push((T::name().into_owned(), T::schema()));
        T::schemas(schemas);
    }
}

/// Makes a page of up to `limit` items. The service lists one extra item if more follow. The page
/// ends early where it would pass [`limit::RECEIVE_BYTES_MAX`].
pub fn by_name<'a, T, N: ToString, S: Serialize>(
    resources: &'a [T],
    limit: u32,
    name: impl Fn(&'a T) -> N,
    to_view: impl Fn(&'a T) -> S,
) -> Page<Box<RawValue>> {
    let mut items = Vec::new();
    let mut bytes = 0;
    let mut last = None;
    for resource in resources {
        let item = to_raw_value(&to_view(resource)).expect("responses have string keys only");
        bytes += item.get().len() as u64;
        let is_full = items.len() == limit as usize;
        if is_full || (bytes > limit::RECEIVE_BYTES_MAX && !items.is_empty()) {
            return Page { items, next: last };
        }

        items.push(item);
        last = Some(name(resource).to_string());
    }
    Page { items, next: None }
}

/// Borrows a stored event as raw JSON, so that a response embeds it unchanged.
///
/// # Errors
/// 500 if the stored event is not JSON, which is a bug.
pub fn stored(event: &[u8]) -> Result<&RawValue, Failure> {
    serde_json::from_slice(event).map_err(|_| Failure::internal("a stored event is not JSON"))
}
