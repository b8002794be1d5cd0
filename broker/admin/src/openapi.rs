//! The served description of this interface: OpenAPI 3.1, made from the table of routes and the
//! types that they take and give.

mod generators;
mod nullable;
mod operation;
mod summary;

use std::collections::BTreeMap;
use std::sync::OnceLock;

use bytes::Bytes;
use http::{Method, StatusCode};
use millrace_gateway::http::call::Call;
use millrace_gateway::http::json;
use millrace_gateway::http::query::{Kind, Param};
use millrace_gateway::http::route::Route;
use millrace_gateway::http::shape::{BodyKind, CloudEvent, ResponseKind, Shape};
use millrace_gateway::problem::{Failure, ProblemDocument};
use millrace_gateway::response::Response;
use utoipa::openapi::path::{HttpMethod, PathItem};
use utoipa::openapi::schema::ComponentsBuilder;
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{
    InfoBuilder, LicenseBuilder, OneOfBuilder, OpenApi, OpenApiBuilder, PathsBuilder, RefOr, Schema,
};

/// `?for=generators`.
pub(crate) const VARIANT: &[Param] = &[Param {
    name: "for",
    kind: Kind::Word(&["generators"]),
    about: "Serve a simpler variant, for tools that generate clients.",
}];

/// `GET /openapi.json`.
pub(crate) async fn show(call: Call, routes: &[Route]) -> Result<Response, Failure> {
    static SIMPLIFIED: OnceLock<Bytes> = OnceLock::new();
    let text = match call.query()?.get("for") {
        Some(_) => SIMPLIFIED
            .get_or_init(|| generators::simplify(&text(routes)))
            .clone(),
        None => text(routes),
    };
    Ok(json::raw(StatusCode::OK, text))
}

/// The document as JSON text. It is generated once, since a process has one route table.
pub(crate) fn text(routes: &[Route]) -> Bytes {
    static TEXT: OnceLock<Bytes> = OnceLock::new();
    let generate = || {
        let text = document(routes).to_json();
        text.expect("the document has string keys only").into()
    };
    TEXT.get_or_init(generate).clone()
}

fn document(routes: &[Route]) -> OpenApi {
    let license = LicenseBuilder::new()
        .name("Apache-2.0")
        .identifier(Some("Apache-2.0"));
    let info = InfoBuilder::new()
        .title("Millrace")
        .version(env!("CARGO_PKG_VERSION"))
        .description(Some(
            "An event broker in which you change routing as safely as a database migration.",
        ))
        .license(Some(license.build()));

    let mut paths = PathsBuilder::new();
    for route in routes {
        let item = PathItem::new(method(&route.method), operation::of(route));
        paths = paths.path(route.path, item);
    }

    let mut components = ComponentsBuilder::new();
    for (name, schema) in schemas(routes) {
        components = components.schema(name, schema);
    }
    components = components.responses_from_iter(operation::refusals());
    let (name, account) = operation::account();
    components = components.parameter(name, account);
    let token = HttpBuilder::new()
        .scheme(HttpAuthScheme::Bearer)
        .description(Some(
            "An operator's or a user's token. Required if the broker has `--operator-tokens`.",
        ));
    components = components.security_scheme("token", SecurityScheme::Http(token.build()));

    // The empty requirement makes the token optional.
    let security = [
        SecurityRequirement::default(),
        SecurityRequirement::new("token", [""; 0]),
    ];
    OpenApiBuilder::new()
        .security(Some(security))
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
fn schemas(routes: &[Route]) -> BTreeMap<String, RefOr<Schema>> {
    let mut schemas = BTreeMap::new();
    Shape::of::<ProblemDocument>().collect(&mut schemas);
    Shape::of::<CloudEvent>().collect(&mut schemas);
    routes
        .iter()
        .flat_map(shapes)
        .for_each(|shape| shape.collect(&mut schemas));
    nullable::restrict(&mut schemas);
    json::deprecated::describe(&mut schemas);
    if let Some(canary) = schemas.get_mut("Canary") {
        require_one_version(canary);
    }
    schemas
}

/// States that an object has exactly one of the fields `plugin` and `plugins`, which a derived
/// schema cannot say.
fn require_one_version(schema: &mut RefOr<Schema>) {
    let RefOr::T(Schema::Object(object)) = &*schema else {
        return;
    };
    let mut alternatives = OneOfBuilder::new();
    for (own, other) in [("plugin", "plugins"), ("plugins", "plugin")] {
        let mut alternative = object.clone();
        alternative.properties.remove(other);
        alternative.required.push(own.to_owned());
        alternatives = alternatives.item(Schema::Object(alternative));
    }
    let described = alternatives.description(object.description.clone());
    *schema = Schema::OneOf(described.build()).into();
}

fn shapes(route: &Route) -> Vec<Shape> {
    let given = route.responses.iter().filter_map(|kind| match kind {
        ResponseKind::Json(_, shape) => Some(*shape),
        _ => None,
    });
    let taken = match route.body_kind {
        BodyKind::Json { shape, .. } => Some(shape),
        _ => None,
    };
    given.chain(taken).collect()
}
