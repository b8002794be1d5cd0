//! `GET /console/`: the web console. Its files are public; what they show comes from the API, with
//! the token of whoever looks.

use http::HeaderMap;
use millrace_console::{INDEX, MEDIA_TYPES};
use millrace_gateway::http::call::Call;
use millrace_gateway::http::files::{self, File};
use millrace_gateway::problem::Failure;
use millrace_gateway::response::Response;

pub(crate) const PATH: &str = "/console/";

/// The media type of the page.
pub(crate) const PAGE: &[&str] = &[MEDIA_TYPES[0]];

/// The media types of its files.
pub(crate) const FILES: &[&str] = &MEDIA_TYPES;

/// The page runs its own files alone, speaks to this broker alone, and is never part of another
/// page. Text can become HTML in one place only: Svelte's templates, which are constants.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
     img-src 'self' data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
     require-trusted-types-for 'script'; trusted-types svelte-trusted-html";

/// Leads to the console.
pub(crate) async fn lead(call: Call) -> Result<Response, Failure> {
    check(&call)?;
    Ok(redirect())
}

/// The answer that leads to the console.
pub(crate) fn redirect() -> Response {
    files::redirect(PATH)
}

pub(crate) async fn show(call: Call) -> Result<Response, Failure> {
    serve(&call, INDEX).await
}

/// Gives one of the files that the page loads.
pub(crate) async fn file(call: Call) -> Result<Response, Failure> {
    serve(&call, call.param("file")).await
}

async fn serve(call: &Call, name: &str) -> Result<Response, Failure> {
    check(call)?;
    give(&call.head.headers, name).await
}

/// Gives a file to whoever sent these headers.
pub(crate) async fn give(headers: &HeaderMap, name: &str) -> Result<Response, Failure> {
    let file = millrace_console::file(name).ok_or_else(|| {
        let detail = format!("the console has no such file: open {PATH}");
        Failure::new("not_found", detail)
    })?;
    let file = File {
        bytes: file.bytes,
        media_type: file.media_type,
        digest: file.digest,
        policy: POLICY,
    };
    Ok(files::serve(headers, file).await)
}

/// 404 when the console is off.
fn check(call: &Call) -> Result<(), Failure> {
    if call.gateway.config().has_console {
        return Ok(());
    }
    let detail = "this broker serves no console: it was started with --no-console";
    Err(Failure::new("not_found", detail))
}
