//! The steps that every request passes: request id, routing, authentication, admission, panic guard
//! and metrics.

use std::panic::AssertUnwindSafe;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{Either, ready};
use http::header::{ALLOW, CONNECTION};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode, Version};
use http_body_util::BodyExt as _;
use millrace_model::Account;
use millrace_service::{Holder, Permit, Principal, ServiceError, Who};

use crate::auth::token::{self, Caller, Proof};
use crate::auth::{cookie, cross_origin, verify};
use crate::http::body::{Broken, Unread};
use crate::http::call::{Call, bad_name};
use crate::http::config::GatewayConfig;
use crate::http::exchange::Exchange;
use crate::http::options::{self, Cors};
use crate::http::params::Params;
use crate::http::route::{Handled, Route};
use crate::http::router::Found;
use crate::http::shape::Takes;
use crate::http::state::GatewayState;
use crate::http::{encoding, host, preauth, span};
use crate::problem::{self, Failure};
use crate::response::{Body, Charged, Response};
use crate::server::adapter::{self, ProtocolAdapter};
use crate::server::gateway::Gateway;

/// The header that identifies a request in responses and logs.
const X_REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

/// Most headers of a request. This is hyper's default: another value would make every request
/// allocate.
const HEADERS_MAX: usize = 100;

/// Longest path with query, in bytes: hyper's own bound.
const URI_BYTES_MAX: usize = 65_534;

/// Longest id that a client may give its request, in bytes.
const REQUEST_ID_BYTES_MAX: usize = 128;

/// Responses up to this size are not charged to the memory budget.
const SMALL_BYTES_MAX: usize = 16 * 1024;

/// Handles a request that came over the connection of `exchange`.
pub fn answer<B>(
    gateway: &Gateway,
    exchange: Arc<Exchange>,
    request: Request<B>,
) -> impl Future<Output = Response> + Send + use<B>
where
    B: hyper::body::Body<Data = Bytes> + Send + Sync + 'static,
    B::Error: Into<Broken>,
{
    let (head, body) = request.into_parts();
    let body = body.map_err(Into::into).boxed();
    let reply = Reply {
        id: request_id(&gateway.state, &head.headers),
        unread: Unread::new(body, &head.headers),
        cors: Cors::of(gateway.state.config(), &head.headers),
        payer: Payer::Known(Account::DEFAULT),
        takes_gzip: encoding::takes_gzip(&head.headers),
        is_of_page: cookie::is_of_page(&head.headers),
        gateway: gateway.state.clone(),
        exchange,
    };
    let found = host::check(head.version, &head.headers)
        .and_then(|()| token::check_once(&head.headers))
        .map(|()| gateway.router.find(&head.method, head.uri.path()));
    if let Some(adapter) = find_adapter(gateway, found.as_ref().ok(), &head) {
        return Either::Right(Either::Left(Box::pin(delegate(reply, adapter, head))));
    }
    let response = match found {
        Ok(Found::Route(route, params)) => match caller(&reply, route, &head) {
            Ok(caller) => return Either::Left(enter(reply, route, params, (head, caller))),
            Err(failure) => reply.refused(&failure),
        },
        Ok(Found::Options(allow, takes_events)) => {
            options::answer(&head.headers, allow, takes_events, reply.cors.as_ref())
        }
        Ok(Found::NoPath) => reply.refused(&not_found()),
        Ok(Found::NotText) => reply.refused(&not_text()),
        Ok(Found::NoMethod(allow)) => {
            reply.refused(&method_not_allowed().with(ALLOW, allow.clone()))
        }
        Err(failure) => reply.refused(&failure),
    };
    Either::Right(Either::Right(reply.finish(response)))
}

/// The adapter of another protocol, if the request has no route here. Links of SNS lead to `/` with
/// a query, which our front page does not have.
fn find_adapter(
    gateway: &Gateway,
    found: Option<&Found>,
    head: &Parts,
) -> Option<Arc<dyn ProtocolAdapter>> {
    let is_ours = match found {
        Some(Found::NoPath | Found::NoMethod(_)) => false,
        Some(Found::Route(..)) => head.uri.path() != "/" || head.uri.query().is_none(),
        _ => true,
    };
    if is_ours {
        return None;
    }
    let mut adapters = gateway.adapters.iter();
    adapters.find(|it| it.recognises(head)).cloned()
}

async fn delegate(reply: Reply, adapter: Arc<dyn ProtocolAdapter>, head: Parts) -> Response {
    let response = match cross_origin::check_adapter(reply.gateway.config(), &head) {
        Ok(()) => {
            let carried = (reply.unread.clone(), Arc::clone(&reply.exchange));
            adapter::receive(
                (adapter, reply.gateway.clone()),
                head,
                reply.id.clone(),
                carried,
            )
            .await
        }
        Err(failure) => reply.refused(&failure),
    };
    reply.finish(response).await
}

/// Authenticates the caller, and refuses web pages that may not use the broker.
fn caller(reply: &Reply, route: &Route, head: &Parts) -> Result<Caller, Failure> {
    let client = reply.exchange.client();
    // With HTTP/1, hyper has already refused an oversized head.
    if head.version == Version::HTTP_2 && client.preauth().is_some() {
        let bytes = head
            .headers
            .iter()
            .map(|(name, value)| name.as_str().len() + value.len());
        if bytes.sum::<usize>() > preauth::HEAD_BYTES_MAX {
            let status = StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE;
            return Err(unreadable(reply.gateway.config(), status));
        }
    }
    if matches!(route.takes, Takes::Webhook) {
        return Ok(Caller::Known(Who::Nobody));
    }
    let is_open = token::is_open(head.uri.path());
    let caller = token::caller(&reply.gateway, client, head, is_open)?;
    if let Caller::Known(who) = &caller {
        verify::recognize(client, *who);
    }
    cross_origin::check(reply.gateway.config(), head)?;
    Ok(caller)
}

/// Takes a request through its route. The request goes to its handler at once: hyper moves the
/// future that is returned, which should be small.
fn enter(
    mut reply: Reply,
    route: &'static Route,
    params: Params,
    (head, caller): (Parts, Caller),
) -> impl Future<Output = Response> + Send {
    let began = Instant::now();
    let span = span::begin(&head, &reply.id, Some(route));
    let handled = span::follow(span, handle(&mut reply, route, params, (head, caller)));
    let is_read = route.method == Method::GET;
    async move {
        let answer = AssertUnwindSafe(handled).catch_unwind().await;
        let result = answer.unwrap_or_else(|panic| Err(Failure::panicked(&*panic)));
        let result = result.and_then(|response| reply.charged(response, is_read));
        let response = result.unwrap_or_else(|failure| reply.refused(&failure));
        let metrics = reply.gateway.metrics().route(route.index);
        metrics.answered(response.status(), began.elapsed());
        reply.finish(response).await
    }
}

fn handle(
    reply: &mut Reply,
    route: &'static Route,
    params: Params,
    (head, caller): (Parts, Caller),
) -> Handled {
    let gateway = &reply.gateway;
    let admitted = match &caller {
        Caller::Known(who) => admit(gateway, route, *who).map(|permit| (*who, permit)),
        // Unauthenticated clients must not use up others' memory.
        Caller::Unsure(_) => Ok((Who::Anybody, Permit::default())),
    };
    let (who, permit) = match admitted {
        Ok(admitted) => admitted,
        Err(denied) => return Box::pin(ready(Err(denied.into()))),
    };
    let from = reply.exchange.client().address;
    let is_tls = host::is_tls(gateway.config(), &head.headers);
    let mut call = Call {
        gateway: gateway.clone(),
        service: gateway.service().clone(),
        principal: Principal::new(who, from).with_tls(is_tls),
        known: &route.query,
        head,
        params,
        unread: reply.unread.clone(),
        exchange: Arc::clone(&reply.exchange),
        permit,
    };
    match caller {
        Caller::Known(_) => match call.enter() {
            Ok(()) => {
                reply.payer = Payer::Known(call.service().context().account());
                route.handle(call)
            }
            Err(failure) => Box::pin(ready(Err(failure))),
        },
        Caller::Unsure(proof) => {
            let account = Arc::<OnceLock<Account>>::default();
            reply.payer = Payer::Later(Arc::clone(&account));
            Box::pin(enter_unsure(route, call, proof, account))
        }
    }
}

/// Admits a request under the load limit, if its route has one.
fn admit(gateway: &GatewayState, route: &Route, who: Who) -> Result<Permit, ServiceError> {
    if !route.is_held_back {
        return Ok(Permit::default());
    }
    // The caller's own account pays, since the request is not authorized yet.
    let account = gateway.service().auth().home(Principal::new(who, None));
    gateway.service().context().admit(account)
}

/// Passes an authenticated request to its handler.
async fn enter_unsure(
    route: &'static Route,
    mut call: Call,
    proof: Proof,
    account: Arc<OnceLock<Account>>,
) -> Result<Response, Failure> {
    call.principal.who = verify::authenticate(&mut call, route.takes, &proof).await?;
    // A large body that was read for its signature stays charged until the response.
    if call.permit.bytes() <= SMALL_BYTES_MAX {
        call.permit = admit(&call.gateway, route, call.principal.who)?;
    }
    call.enter()?;
    account.get_or_init(|| call.service().context().account());
    route.handle(call).await
}

/// The account whose share of the memory a response takes.
enum Payer {
    Known(Account),
    /// Set once the request is authenticated.
    Later(Arc<OnceLock<Account>>),
}

impl Payer {
    fn holder(&self) -> Holder {
        Holder::account(match self {
            Self::Known(account) => *account,
            Self::Later(account) => account.get().copied().unwrap_or_default(),
        })
    }
}

/// The parts of a request that every response needs.
struct Reply {
    gateway: GatewayState,
    exchange: Arc<Exchange>,
    id: HeaderValue,
    unread: Unread,
    cors: Option<Cors>,
    payer: Payer,
    takes_gzip: bool,
    is_of_page: bool,
}

impl Reply {
    /// The error response to a request.
    fn refused(&self, failure: &Failure) -> Response {
        self.gateway.metrics().refused(failure.code());
        problem::tell(failure.code(), &self.id);
        failure.response()
    }

    /// Charges a large response to a `GET` to the memory budget. Responses to other methods
    /// report a change, so they always go out; they are small.
    ///
    /// # Errors
    /// 429 `overloaded`.
    fn charged(&self, response: Response, is_read: bool) -> Result<Response, Failure> {
        let bytes = response.body().len();
        let is_charged = response.extensions().get::<Charged>().is_some();
        if !is_read || is_charged || bytes <= SMALL_BYTES_MAX {
            return Ok(response);
        }
        let charge = self
            .gateway
            .service()
            .context()
            .responses()
            .try_take(self.payer.holder(), bytes)?;
        Ok(response.map(|body| match body {
            Body::Whole(text) => Body::Whole(charge.hold(text)),
            stream @ Body::Stream(_) => stream,
        }))
    }

    /// Completes a response. The unread body of the request is discarded first. If that fails,
    /// the response gets `Connection: close`.
    async fn finish(self, mut response: Response) -> Response {
        if let Some(preauth) = self.exchange.client().preauth() {
            Box::pin(preauth.wait()).await;
        }
        if encoding::is_large(&response) {
            let encoded = encoding::encoded(
                (self.gateway.service(), self.payer.holder()),
                response,
                self.takes_gzip,
            );
            response = Box::pin(encoded).await;
        }
        let headers = response.headers_mut();
        headers.insert(X_REQUEST_ID, self.id);
        if self.is_of_page {
            cookie::ask_for_no_password(headers);
        }
        if let Some(cors) = self.cors {
            cors.tell(headers);
        }
        let is_read = verify::discard(&self.gateway, self.exchange.client(), &self.unread).await;
        if !is_read {
            self.exchange.leave_unread();
        }
        if !is_read || self.exchange.client().connection.is_refused() {
            let close = HeaderValue::from_static("close");
            response.headers_mut().insert(CONNECTION, close);
        }
        response
    }
}

/// The error for an unknown path.
fn not_found() -> Failure {
    let detail = "no route has this path: GET /openapi.json lists all routes";
    Failure::new("not_found", detail)
}

/// The error for a path with an invalid segment.
fn not_text() -> Failure {
    bad_name("path", "the path is not valid percent-encoded UTF-8")
}

/// The error for a known path with an unsupported method.
fn method_not_allowed() -> Failure {
    let detail = "the path does not support this method: the Allow header lists the supported ones";
    Failure::new("method_not_allowed", detail)
}

/// The response to a request that hyper could not parse, and rejected with `status`.
pub(crate) fn unreadable(config: &GatewayConfig, status: StatusCode) -> Failure {
    let head = config.head_bytes_max;
    match status {
        StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE => {
            let preauth = preauth::HEAD_BYTES_MAX;
            let detail = format!(
                "a request may have at most {HEADERS_MAX} headers and {head} bytes before its \
                 body ({preauth} until the connection is authenticated): send less"
            );
            Failure::new("headers_too_large", detail)
        }
        StatusCode::URI_TOO_LONG => {
            let detail =
                format!("path and query may have at most {URI_BYTES_MAX} bytes: send less");
            Failure::new("uri_too_long", detail)
        }
        _ => {
            let detail =
                "the request is not HTTP/1.1: its first line, or one of its headers, is malformed";
            Failure::new("malformed_request", detail)
        }
    }
}

/// The client's own id if it is valid, else a new one from the node's start time and a counter.
fn request_id(gateway: &GatewayState, headers: &HeaderMap) -> HeaderValue {
    let own = headers.get(X_REQUEST_ID);
    let sane = |id: &&HeaderValue| {
        let bytes = id.as_bytes();
        (1..=REQUEST_ID_BYTES_MAX).contains(&bytes.len()) && bytes.iter().all(u8::is_ascii_graphic)
    };
    // Copied: a part of the head would keep all of it in memory.
    own.filter(sane)
        .and_then(|id| HeaderValue::from_bytes(id.as_bytes()).ok())
        .unwrap_or_else(|| {
            let id = gateway.service().context().entropy().request_id();
            HeaderValue::from_bytes(&id).expect("hex digits")
        })
}
