//! The served description of this interface: OpenAPI 3.1, made from the table of routes and the
//! types that they take and give.

mod operation;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use bytes::Bytes;
use http::Method;
use utoipa::openapi::path::{HttpMethod, PathItem};
use utoipa::openapi::schema::ComponentsBuilder;
use utoipa::openapi::{
    InfoBuilder, LicenseBuilder, OpenApi, OpenApiBuilder, PathsBuilder, RefOr, Schema,
};

use crate::problem::ProblemDocument;
use crate::route::Route;
use crate::routes;
use crate::shape::{CloudEvent, Gives, Shape, Takes};

/// The description as JSON text.
pub(crate) fn text() -> Bytes {
    static TEXT: LazyLock<Bytes> = LazyLock::new(|| {
        let text = document().to_json();
        text.expect("the document has string keys only").into()
    });
    TEXT.clone()
}

fn document() -> OpenApi {
    let license = LicenseBuilder::new()
        .name("Apache-2.0")
        .identifier(Some("Apache-2.0"));
    let info = InfoBuilder::new()
        .title("Millrace")
        .version(env!("CARGO_PKG_VERSION"))
        .description(Some("An event broker that you program with WebAssembly."))
        .license(Some(license.build()));
    let mut paths = PathsBuilder::new();
    for route in routes::all() {
        let item = PathItem::new(method(&route.method), operation::of(route));
        paths = paths.path(route.path, item);
    }
    let mut components = ComponentsBuilder::new();
    for (name, schema) in schemas() {
        components = components.schema(name, schema);
    }
    components = components.responses_from_iter(operation::refusals());
    let (name, account) = operation::account();
    components = components.parameter(name, account);
    OpenApiBuilder::new()
        .info(info)
        .paths(paths)
        .components(Some(components.build()))
        .build()
}

fn method(method: &Method) -> HttpMethod {
    match method.as_str() {
        "PUT" => HttpMethod::Put,
        "POST" => HttpMethod::Post,
        "DELETE" => HttpMethod::Delete,
        _ => HttpMethod::Get,
    }
}

/// All schemas that any route refers to.
fn schemas() -> BTreeMap<String, RefOr<Schema>> {
    let mut schemas = BTreeMap::new();
    Shape::of::<ProblemDocument>().collect(&mut schemas);
    Shape::of::<CloudEvent>().collect(&mut schemas);
    routes::all()
        .iter()
        .flat_map(shapes)
        .for_each(|shape| shape.collect(&mut schemas));
    crate::json::deprecated::describe(&mut schemas);
    schemas
}

fn shapes(route: &Route) -> Vec<Shape> {
    let given = route.gives.iter().filter_map(|gives| match gives {
        Gives::Json(_, shape) => Some(*shape),
        _ => None,
    });
    let taken = match route.takes {
        Takes::Json(shape, _) => Some(shape),
        _ => None,
    };
    given.chain(taken).collect()
}
