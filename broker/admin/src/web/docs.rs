//! `GET /docs/`: the documentation. Everybody may read it.

use millrace_gateway::DocsFile;
use millrace_gateway::http::call::Call;
use millrace_gateway::http::files::{self, File};
use millrace_gateway::problem::Failure;
use millrace_gateway::response::{JSON, Response};

/// Where the documentation is.
pub(crate) const PATH: &str = "/docs/";

/// The page that `PATH` shows.
const INDEX: &str = "index";

/// The media type of a page.
pub(crate) const PAGE: &[&str] = &[FILES[0]];

/// The media types of all files.
pub(crate) const FILES: &[&str] = &[
    "text/html; charset=utf-8",
    "text/javascript; charset=utf-8",
    "text/css; charset=utf-8",
    "image/svg+xml",
    JSON,
    "image/png",
];

/// The endings of their names, in the same order.
const ENDINGS: [&str; 6] = ["html", "js", "css", "svg", "json", "png"];

/// The pages run their own script alone, which reads the index for the search, and makes no HTML of
/// text.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
     img-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
     require-trusted-types-for 'script'; trusted-types 'none'";

/// Leads to the documentation.
pub(crate) async fn lead(call: Call) -> Result<Response, Failure> {
    find(&call, INDEX)?;
    Ok(files::redirect(PATH))
}

/// Shows the contents.
pub(crate) async fn show(call: Call) -> Result<Response, Failure> {
    serve(&call, INDEX).await
}

/// Gives a page, or a file that pages load.
pub(crate) async fn file(call: Call) -> Result<Response, Failure> {
    serve(&call, call.param("file")).await
}

async fn serve(call: &Call, name: &str) -> Result<Response, Failure> {
    let file = find(call, name)?;
    let ending = file.name.rsplit('.').next();
    let media_type = ENDINGS.iter().position(|listed| Some(*listed) == ending);
    let file = File {
        bytes: file.bytes.into(),
        media_type: FILES[media_type.unwrap_or_default()],
        digest: file.digest.to_owned(),
        policy: POLICY,
    };
    Ok(files::serve(&call.head.headers, file).await)
}

fn find(call: &Call, name: &str) -> Result<DocsFile, Failure> {
    let Some(docs) = call.gateway.config().docs else {
        let detail = "this broker serves no documentation: it was started with --no-docs";
        return Err(Failure::new("not_found", detail));
    };
    docs(name).ok_or_else(|| {
        let detail = format!("the documentation has no such page: open {PATH}");
        Failure::new("not_found", detail)
    })
}
