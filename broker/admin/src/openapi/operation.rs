//! One route as the served document shows it.

use http::Method;
use millrace_gateway::http::query::{Kind, Param, SEQUENCE_MAX};
use millrace_gateway::http::route::Route;
use millrace_gateway::http::shape::{BodyKind, CloudEvent, ResponseKind};
use millrace_gateway::problem::{PROBLEM_JSON, ProblemDocument, codes};
use millrace_gateway::response::{BYTES, EVENTS, JSON, JSON_LINES, WASM};
use millrace_model::limit;
use utoipa::openapi::path::{
    Operation, OperationBuilder, Parameter, ParameterBuilder, ParameterIn,
};
use utoipa::openapi::request_body::{RequestBody, RequestBodyBuilder};
use utoipa::openapi::schema::{ArrayBuilder, ObjectBuilder, SchemaType, Type};
use utoipa::openapi::{
    Content, ContentBuilder, Header, HeaderBuilder, Ref, RefOr, Required, Response,
    ResponseBuilder, Schema,
};
use utoipa::{PartialSchema as _, ToSchema as _};

use crate::api::catalog::dry_run::is_deployment;
use crate::api::catalog::project;

/// Errors of any request, beside 400: its head cannot be read, or its credentials are refused or
/// cannot be checked.
const COMMON: [u16; 5] = [401, 403, 414, 431, 503];

pub(super) fn of(route: &Route) -> Operation {
    let tag = match route.path.strip_prefix("/v1") {
        Some(rest) => rest.split('/').nth(1).unwrap_or(""),
        None => "operations",
    };
    let mut operation = OperationBuilder::new()
        .operation_id(Some(route.id))
        .summary(Some(super::summary::of(route.id)))
        .tag(tag);
    for parameter in parameters(route) {
        operation = operation.parameter(parameter);
    }
    if route.path.starts_with("/v1") {
        operation = operation.parameter_ref(Ref::new("#/components/parameters/Account"));
    }
    operation = operation.request_body(body(route.body_kind));
    for (status, response) in responses(route) {
        operation = operation.response(status.to_string(), response);
    }
    operation.build()
}

fn parameters(route: &Route) -> Vec<Parameter> {
    let segments = route.path.split('/');
    let named = segments.filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let mut parameters: Vec<_> = named.map(path_parameter).collect();
    parameters.extend(route.query.iter().map(query_parameter));

    if route.has_version {
        let tags = || text().pattern(Some(r#"^(\*|(W/)?"[!#-~]*"(, ?(W/)?"[!#-~]*")*)$"#));
        let about = "Entity tags of versions, or `*`.";
        parameters.extend(["If-Match", "If-None-Match"].map(|name| header(name, about, tags())));
    }
    if route.has_version && (route.method == Method::PUT || is_deployment(route)) {
        let name = "[A-Za-z0-9_-][A-Za-z0-9._-]{0,255}";
        let word = format!("[a-z0-9_.]{{1,{}}}", limit::PROJECT_WORD_BYTES_MAX);
        let most = limit::PROJECT_DIGESTS_MAX;
        let record = text().pattern(Some(format!("^{name}(; ?{word}={word}){{0,{most}}}$")));
        let about = "Stores the resource's `project`: its name, and digests as `; FIELD=DIGEST`.";
        parameters.push(header(project::HEADER, about, record));
    }

    if route.is_keyed {
        let about = "Runs the request once within the window.";
        parameters.push(header("Idempotency-Key", about, text()));
    }
    if matches!(route.body_kind, BodyKind::Events) {
        let key = text()
            .min_length(Some(1))
            .max_length(Some(255))
            .pattern(Some("^[ -~]+$"));
        let key_about = "Accepts the request once within the window.";
        let delay = integer(0, limit::DURATION_SECONDS_MAX);
        let delay_about = "Delays the events.";
        parameters.push(header("Idempotency-Key", key_about, key));
        parameters.push(header("Millrace-Delay-Seconds", delay_about, delay));
    }

    if matches!(route.body_kind, BodyKind::Component) && route.method == Method::PUT {
        let about = "Signature of the version in base64, for brokers that require signed plugins.";
        parameters.push(header("Plugin-Signature", about, text()));
    }
    parameters
}

/// The header that each request of `/v1` may have, and its name in the document.
pub(super) fn account() -> (&'static str, Parameter) {
    let about = "The account to work in, unless the path names one.";
    let account = header("Millrace-Account", about, account_number());
    ("Account", account)
}

fn account_number() -> ObjectBuilder {
    text().pattern(Some("^[0-9]{12}$"))
}

fn path_parameter(name: &str) -> Parameter {
    let schema = match name {
        "version" => text().pattern(Some("^[A-Za-z0-9._+-]{1,64}$")).into(),
        "deployment" => text().pattern(Some("^(latest|[1-9][0-9]{0,8})$")).into(),
        "sequence" | "change" => integer(0, SEQUENCE_MAX).into(),
        "node" => integer(1, millrace_service::NODE_MAX).into(),
        "account" => account_number().into(),
        "collaborator" => text()
            .pattern(Some("^[0-9]{12}:[A-Za-z0-9_-][A-Za-z0-9._-]{0,242}$"))
            .into(),
        _ => millrace_model::Name::schema(),
    };
    let parameter = ParameterBuilder::new()
        .name(name)
        .parameter_in(ParameterIn::Path);
    parameter
        .required(Required::True)
        .schema(Some(schema))
        .build()
}

fn query_parameter(param: &Param) -> Parameter {
    let words = |words: &'static [&'static str]| text().enum_values(Some(words.iter().copied()));
    let schema: Schema = match param.kind {
        Kind::Flag => ObjectBuilder::new().schema_type(Type::Boolean).into(),
        Kind::Number(least, most) => integer(least, most).into(),
        Kind::Positive(most) => integer(1, most).into(),
        Kind::Word(known) => words(known).into(),
        Kind::Words(known) => ArrayBuilder::new()
            .items(words(known))
            .min_items(Some(1))
            .into(),
        Kind::Text => text().into(),
    };
    let is_list = matches!(param.kind, Kind::Words(_));
    ParameterBuilder::new()
        .name(param.name)
        .parameter_in(ParameterIn::Query)
        .description(Some(param.about))
        .schema(Some(schema))
        .explode(is_list.then_some(false))
        .build()
}

fn header(name: &str, about: &str, schema: ObjectBuilder) -> Parameter {
    ParameterBuilder::new()
        .name(name)
        .parameter_in(ParameterIn::Header)
        .description(Some(about))
        .schema(Some(schema))
        .build()
}

fn text() -> ObjectBuilder {
    ObjectBuilder::new().schema_type(Type::String)
}

fn integer(least: u64, most: u64) -> ObjectBuilder {
    let integer = ObjectBuilder::new().schema_type(Type::Integer);
    let integer = integer.minimum(Some(least as usize));
    integer.maximum(Some(most as usize))
}

fn object() -> ObjectBuilder {
    ObjectBuilder::new().schema_type(Type::Object)
}

fn content(schema: impl Into<RefOr<Schema>>) -> Content {
    ContentBuilder::new().schema(Some(schema)).build()
}

fn anything() -> ObjectBuilder {
    ObjectBuilder::new().schema_type(SchemaType::AnyValue)
}

fn body(kind: BodyKind) -> Option<RequestBody> {
    let bytes = || content(anything());
    let event = || RefOr::from(Ref::from_schema_name(CloudEvent::name()));
    const CODINGS: &str = "It may be encoded with gzip or zstd (`Content-Encoding`).";
    let builder = RequestBodyBuilder::new().description(Some(CODINGS));

    Some(match kind {
        BodyKind::Nothing => return None,
        BodyKind::Json { shape, required } => {
            let schema = Ref::from_schema_name((shape.name)());
            let required = if required {
                Required::True
            } else {
                Required::False
            };
            builder
                .content(JSON, content(schema))
                .required(Some(required))
                .build()
        }
        BodyKind::Events => {
            let batch = ArrayBuilder::new()
                .items(event())
                .min_items(Some(1))
                .max_items(Some(1_000));
            builder
                .description(Some(format!(
                    "A CloudEvent (structured, batched, or binary with ce- headers), or a plain body. {CODINGS}"
                )))
                .content("application/cloudevents+json", content(event()))
                .content("application/cloudevents-batch+json", content(batch))
                .content(JSON, content(anything()))
                .content("text/plain", content(text()))
                .content("application/octet-stream", bytes())
                .build()
        }
        BodyKind::Webhook => builder
            .description(Some("The bytes that the sender has signed."))
            .content(JSON, content(anything()))
            .content("application/octet-stream", bytes())
            .build(),
        BodyKind::Rows => builder
            .description(Some(r#"One {"key": "TEXT", "value": JSON} on each line."#))
            .content(JSON_LINES, bytes())
            .content(BYTES, bytes())
            .required(Some(Required::True))
            .build(),
        BodyKind::Component => builder
            .content(WASM, bytes())
            .content("application/octet-stream", bytes())
            .required(Some(Required::True))
            .build(),
    })
}

fn responses(route: &Route) -> Vec<(u16, RefOr<Response>)> {
    let given = route
        .responses
        .iter()
        .filter_map(|kind| given(route, *kind));
    let built = |(status, response): (u16, ResponseBuilder)| (status, response.build().into());
    let mut responses: Vec<_> = given.map(built).collect();
    if route.has_version && route.method == http::Method::GET {
        let response = described("Not modified: the client has this version.");
        responses.push((304, response.build().into()));
    }
    let refuses = route.error_statuses.iter().chain(&COMMON);
    let shared = |status: &u16| (*status, Ref::from_response_name(status.to_string()).into());
    responses.extend(refuses.map(shared));
    responses
}

fn given(route: &Route, kind: ResponseKind) -> Option<(u16, ResponseBuilder)> {
    let json = |about: &str, body: Content| described(about).content(JSON, body);
    let (status, mut response) = match kind {
        // These are further media types of the route's JSON response, and are added below.
        ResponseKind::Component | ResponseKind::Rows | ResponseKind::Stream => return None,
        ResponseKind::Nothing(status) => (status, described("Done.")),
        ResponseKind::Object(status) => (status, json("The document.", content(object()))),
        ResponseKind::Text(media_types) => (200, text_in(media_types)),
        ResponseKind::Bytes => {
            let bytes = described("The bytes, streamed.");
            (200, bytes.content(BYTES, content(anything())))
        }
        ResponseKind::Json(status, shape) => {
            let schema = Ref::from_schema_name((shape.name)());
            (status, json("Done.", content(schema)))
        }
    };

    let kinds = || route.responses.iter();
    if kinds().any(|kind| matches!(kind, ResponseKind::Component)) {
        response = response.content(WASM, content(anything()));
    }
    if kinds().any(|kind| matches!(kind, ResponseKind::Rows)) {
        response = response.content(JSON_LINES, content(anything()));
    }
    if kinds().any(|kind| matches!(kind, ResponseKind::Stream)) {
        response = response.content(EVENTS, content(of_stream()));
    }
    if route.has_version && matches!(kind, ResponseKind::Json(..)) {
        response = response.header("ETag", told("The version."));
    }
    Some((status, response))
}

/// The parts of each event of a stream.
fn of_stream() -> ObjectBuilder {
    let parts = ["id", "event", "data"].into_iter();
    parts.fold(object(), |event, part| event.property(part, text()))
}

/// A text in any of these media types.
fn text_in(media_types: &[&str]) -> ResponseBuilder {
    let both = described("The text, in the format selected by `Accept`.");
    media_types.iter().fold(both, |response, media_type| {
        let schema = match *media_type {
            JSON => object(),
            EVENTS => of_stream(),
            _ => text(),
        };
        response.content(*media_type, content(schema))
    })
}

/// The refusals that routes refer to, by status: each lists the codes that stand under the status.
pub(super) fn refusals() -> Vec<(String, Response)> {
    let mut statuses: Vec<_> = codes::CODES.iter().map(|code| code.status).collect();
    statuses.dedup();
    let named = |status: u16| (status.to_string(), refusal(status).build());
    statuses.into_iter().map(named).collect()
}

fn refusal(status: u16) -> ResponseBuilder {
    let phrase = http::StatusCode::from_u16(status)
        .ok()
        .and_then(|status| status.canonical_reason());
    let mut about = phrase.unwrap_or("Error").to_owned();
    about.push('\n');
    for code in codes::CODES.iter().filter(|code| code.status == status) {
        about.push_str(&format!("\n- `{}`: {}", code.name, code.about));
    }
    let schema = Ref::from_schema_name(ProblemDocument::name());
    let refused = described(&about).content(PROBLEM_JSON, content(schema));
    match status {
        415 => refused.header("Accept-Encoding", told("The supported request encodings.")),
        429 | 503 => refused.header("Retry-After", told("Seconds to wait before retrying.")),
        _ => refused,
    }
}

fn told(about: &str) -> Header {
    let header = HeaderBuilder::new().schema(Some(text()));
    header.description(Some(about)).build()
}

fn described(text: &str) -> ResponseBuilder {
    ResponseBuilder::new().description(text)
}
