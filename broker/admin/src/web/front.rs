//! `GET /`: what there is, for whoever looks at the address with a browser or with curl.

use http::header::{CACHE_CONTROL, HOST};
use http::uri::Authority;
use http::{HeaderMap, HeaderValue};
use millrace_gateway::http::accept;
use millrace_gateway::http::call::Call;
use millrace_gateway::problem::Failure;
use millrace_gateway::response::{JSON, Response};
use serde_json::json;

use crate::web::{console, docs};

/// The media types of the page; the first is the default.
pub(crate) const FORMS: &[&str] = &[
    "text/plain; charset=utf-8",
    "text/html; charset=utf-8",
    JSON,
];

/// A path to look at, and why.
type Link = (&'static str, &'static str);

/// What to look at. The broker may be started without the first two.
const LINKS: [Link; 6] = [
    (console::PATH, "the web console, for browsers"),
    (docs::PATH, "the documentation, for browsers"),
    (
        "/openapi.json",
        "all routes, with their limits and errors (OpenAPI 3.1)",
    ),
    ("/metrics", "the metrics of this node, for Prometheus"),
    ("/livez", "liveness: whether the process is running"),
    (
        "/readyz",
        "readiness: whether the node can serve requests, and if not, why",
    ),
];

/// The first commands. `{}` is the address that the client used.
const COMMANDS: [&str; 5] = [
    "curl -X PUT {}/v1/queues/inbox",
    "curl -X PUT {}/v1/topics/orders",
    "curl -X PUT {}/v1/topics/orders/subscriptions/all -H content-type:application/json \
     -d '{\"to\": {\"queue\": \"inbox\"}}'",
    "curl {}/v1/topics/orders/messages -H content-type:application/json -d '{\"total\": 12.5}'",
    "curl -X POST {}/v1/queues/inbox/receive",
];

/// Shows the page in the form that the client likes best. A browser gets the console in its place,
/// where there is one.
pub(crate) async fn show(call: Call) -> Result<Response, Failure> {
    let headers = &call.head.headers;
    let scheme = match call.gateway.config().tls {
        Some(_) => "https",
        None => "http",
    };
    let authority = call.head.uri.authority().map(Authority::as_str);
    let config = call.gateway.config();
    let public = config.public_url.clone();
    let address = public.unwrap_or_else(|| address(headers, scheme, authority));

    let form = accept::choose(headers, FORMS);
    let has_console = config.has_console;
    let mut links = LINKS.to_vec();
    links.retain(|(path, _)| match *path {
        console::PATH => has_console,
        docs::PATH => config.docs.is_some(),
        _ => true,
    });

    let text = match form {
        0 => plain(&address, &links),
        1 if has_console => return Ok(console::redirect()),
        1 => html(&address, &links),
        _ => object(&address, &links),
    };

    let mut response = accept::response(text, FORMS[form]);
    // The page names the version and the address, which may be other ones tomorrow.
    let no_cache = HeaderValue::from_static("no-cache");
    response.headers_mut().insert(CACHE_CONTROL, no_cache);
    Ok(response)
}

/// The address that the client used, if it can be written into a command as it is; else the default
/// one.
fn address(headers: &HeaderMap, scheme: &str, authority: Option<&str>) -> String {
    let is_safe = |host: &&str| {
        let safe = |byte: u8| byte.is_ascii_alphanumeric() || b".-:[]".contains(&byte);
        !host.is_empty() && host.bytes().all(safe)
    };
    let host = headers.get(HOST).and_then(|host| host.to_str().ok());
    // HTTP/2 has the host in its request line.
    let host = host
        .or(authority)
        .filter(is_safe)
        .unwrap_or("127.0.0.1:7440");
    format!("{scheme}://{host}")
}

fn commands(address: &str) -> impl Iterator<Item = String> {
    COMMANDS
        .iter()
        .map(move |command| command.replacen("{}", address, 1))
}

fn plain(address: &str, links: &[Link]) -> String {
    let mut text = format!(
        "Millrace {}, an event broker.\n\n",
        env!("CARGO_PKG_VERSION")
    );
    for (path, about) in links {
        text.push_str(&format!("{address}{path}  {about}\n"));
    }
    text.push_str("\nCreate a queue and a topic, publish an event, and receive it:\n\n");
    for command in commands(address) {
        text.push_str(&format!("  {command}\n"));
    }
    text
}

/// Everything that is written into the page is free of characters that HTML knows, but for quotes
/// in commands.
fn html(address: &str, links: &[Link]) -> String {
    let link = |(path, about): &Link| format!("<li><a href=\"{path}\">{path}</a>: {about}</li>\n");
    let links: String = links.iter().map(link).collect();
    let commands: Vec<_> = commands(address).collect();
    let version = env!("CARGO_PKG_VERSION");
    format!(
        "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n<title>Millrace</title>\n\
         <body style=\"font-family: sans-serif; max-width: 50em; margin: 2em auto\">\n\
         <h1>Millrace {version}</h1>\n<p>An event broker.</p>\n<ul>\n{}</ul>\n\
         <p>Create a queue and a topic, publish an event, and receive it:</p>\n\
         <pre>{}</pre>\n</html>\n",
        links,
        commands.join("\n"),
    )
}

fn object(address: &str, links: &[Link]) -> String {
    let link = |(path, about): &Link| json!({"path": path, "about": about});
    let links: Vec<_> = links.iter().map(link).collect();
    let commands: Vec<_> = commands(address).collect();
    let version = env!("CARGO_PKG_VERSION");
    json!({"name": "Millrace", "version": version, "links": links, "commands": commands})
        .to_string()
}
