//! `/v1/session`: a browser shows its token once, and keeps it in a [`cookie`].

use http::StatusCode;
use http::header::SET_COOKIE;
use millrace_gateway::auth::cookie::{self, LIFETIME_SECONDS, TOKEN_BYTES_MAX};
use millrace_gateway::auth::token;
use millrace_gateway::http::call::Call;
use millrace_gateway::http::{json, rfc3339};
use millrace_gateway::problem::Failure;
use serde::Serialize;
use utoipa::ToSchema;

use crate::api::reply::{Reply, no_content};

/// A new session.
#[derive(Serialize, ToSchema)]
#[schema(as = Session)]
pub(crate) struct SessionView {
    /// The value that later requests must send in the `Millrace-Session` header, along with the
    /// cookie.
    session: String,
    /// When the session expires, unless its token expires first.
    #[schema(format = DateTime)]
    expires_at: String,
}

/// Begins a session with the token of the request.
pub(crate) async fn begin(call: Call) -> Reply {
    let token = token::from_headers(&call.head).ok_or_else(|| {
        let detail = "creating a session requires a token: send `Authorization: Bearer TOKEN`";
        token::challenged(Failure::new("unauthenticated", detail).at("authorization"))
    })?;
    if token.len() > TOKEN_BYTES_MAX {
        let detail = format!("the token of a session must be at most {TOKEN_BYTES_MAX} bytes");
        return Err(Failure::new("invalid_header", detail).at("authorization"));
    }

    let service = call.service();
    let shared = service.auth().sealing_key()?;
    let session = service.context().entropy().secret();
    let ends_at = service
        .context()
        .clock()
        .now()
        .plus_ms(LIFETIME_SECONDS * 1_000);
    let cookie = cookie::create(&call.head, &token, ends_at, &shared, &session);

    let view = SessionView {
        session,
        expires_at: rfc3339::text(ends_at),
    };
    let mut response = json::response(StatusCode::CREATED, &view);
    response.headers_mut().insert(SET_COOKIE, cookie);
    Ok(response)
}

/// Ends a session: the browser forgets the cookie.
pub(crate) async fn end(call: Call) -> Reply {
    let mut response = no_content();
    let cookie = cookie::delete(&call.head);
    response.headers_mut().insert(SET_COOKIE, cookie);
    Ok(response)
}
