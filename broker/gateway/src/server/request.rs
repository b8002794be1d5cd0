//! The steps that every request passes: request id, routing, authentication, admission, panic guard
//! and metrics.

use std::panic::AssertUnwindSafe;
use std::sync::{Arc, OnceLock};
use std::time::{Instant, SystemTime};

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{Either, ready};
use http::header::{ALLOW, CONNECTION};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode, Version};
use http_body_util::BodyExt as _;
use millrace_model::Account;
use millrace_service::{Holder, Permit, Principal, PrincipalId, ServiceError};

use crate::auth::token::{self, Caller, Credential};
use crate::auth::{cookie, cross_origin, verify};
use crate::http::body::{BodyError, PendingBody};
use crate::http::call::{Call, bad_name};
use crate::http::config::GatewayConfig;
use crate::http::exchange::Exchange;
use crate::http::options::{self, Cors};
use crate::http::params::Params;
use crate::http::route::{HandlerFuture, Route};
use crate::http::router::RouteMatch;
use crate::http::shape::BodyKind;
use crate::http::state::GatewayState;
use crate::http::{encoding, host, preauth, span};
use crate::problem::{self, Failure};
use crate::response::{Body, Charged, Response};
use crate::server::adapter::{self, AdapterRequest, ProtocolAdapter};
use crate::server::gateway::Gateway;

/// The header that identifies a request in responses and logs.
const X_REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

/// Maximum number of headers. This is hyper's default, and any other value would make every request
/// allocate.
const HEADERS_MAX: usize = 100;

/// hyper's limit on the path and query, in bytes.
const URI_BYTES_MAX: usize = 65_534;

/// Maximum length of a client-supplied request id, in bytes.
const REQUEST_ID_BYTES_MAX: usize = 128;

/// The largest body that does not count against a memory budget: of a response, or of a request
/// that was read for its signature.
const UNCHARGED_BYTES_MAX: usize = 16 * 1024;

/// Handles a request that came over the connection of `exchange`.
///
/// A route, an adapter and an immediate response each have their own type of future. The nested
/// `Either`s combine the three without boxing the future of a route, which is the common case.
pub fn respond<B>(
    gateway: &Gateway,
    exchange: Arc<Exchange>,
    request: Request<B>,
) -> impl Future<Output = Response> + Send + use<B>
where
    B: hyper::body::Body<Data = Bytes> + Send + Sync + 'static,
    B::Error: Into<BodyError>,
{
    let (head, body) = request.into_parts();
    let body = body.map_err(Into::into).boxed();
    let responder = Responder {
        id: request_id(&gateway.state, &head.headers),
        pending_body: PendingBody::new(body, &head.headers),
        cors: Cors::for_request(gateway.state.config(), &head.headers),
        payer: Payer::Known(Account::DEFAULT),
        accepts_gzip: encoding::accepts_gzip(&head.headers),
        is_from_console: cookie::is_from_console(&head.headers),
        shows_clock: head.uri.path() == "/readyz",
        gateway: gateway.state.clone(),
        exchange,
    };

    let matched = host::check(head.version, &head.headers)
        .and_then(|()| token::check_once(&head.headers))
        .map(|()| gateway.router.find(&head.method, head.uri.path()));
    if let Some(adapter) = find_adapter(gateway, matched.as_ref().ok(), &head) {
        let response = Box::pin(run_adapter(responder, adapter, head));
        return Either::Right(Either::Left(response));
    }

    // Everything but an authenticated route gets its response at once.
    let response = match matched {
        Ok(RouteMatch::Route(route, params)) => match authenticate(&responder, route, &head) {
            Ok(caller) => return Either::Left(run_route(responder, route, params, head, caller)),
            Err(failure) => responder.error_response(&failure),
        },
        Ok(RouteMatch::Options {
            allow,
            takes_events,
        }) => options::response(&head.headers, allow, takes_events, responder.cors.as_ref()),
        Ok(RouteMatch::NoPath) => responder.error_response(&not_found()),
        Ok(RouteMatch::InvalidUtf8) => responder.error_response(&invalid_utf8()),
        Ok(RouteMatch::NoMethod(allow)) => {
            responder.error_response(&method_not_allowed(&head, allow))
        }
        Err(failure) => responder.error_response(&failure),
    };
    Either::Right(Either::Right(responder.finish(response)))
}

/// Returns the adapter for a request that matches no native route. A request for `/` with a query
/// also counts as unmatched: the front page has no parameters, and SNS links have that form.
fn find_adapter(
    gateway: &Gateway,
    matched: Option<&RouteMatch>,
    head: &Parts,
) -> Option<Arc<dyn ProtocolAdapter>> {
    let is_native = match matched {
        Some(RouteMatch::NoPath | RouteMatch::NoMethod(_)) => false,
        Some(RouteMatch::Route(..)) => head.uri.path() != "/" || head.uri.query().is_none(),
        _ => true,
    };
    if is_native {
        return None;
    }
    let mut adapters = gateway.adapters.iter();
    adapters.find(|adapter| adapter.recognises(head)).cloned()
}

async fn run_adapter(
    responder: Responder,
    adapter: Arc<dyn ProtocolAdapter>,
    head: Parts,
) -> Response {
    let response = match cross_origin::check_origin(responder.gateway.config(), &head) {
        Ok(()) => {
            let request = AdapterRequest::new(
                responder.gateway.clone(),
                Arc::clone(&responder.exchange),
                head,
                responder.id.clone(),
                responder.pending_body.clone(),
            );
            adapter::dispatch(&*adapter, request).await
        }
        Err(failure) => responder.error_response(&failure),
    };
    responder.finish(response).await
}

/// Authenticates the caller, and refuses web pages that may not use the broker.
fn authenticate(responder: &Responder, route: &Route, head: &Parts) -> Result<Caller, Failure> {
    let client = responder.exchange.client();
    // With HTTP/1, hyper has already refused an oversized head.
    if head.version == Version::HTTP_2 && client.preauth().is_some() {
        let headers = head.headers.iter();
        let bytes = headers.map(|(name, value)| name.as_str().len() + value.len());
        if bytes.sum::<usize>() > preauth::HEAD_BYTES_MAX {
            let status = StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE;
            return Err(parse_failure(responder.gateway.config(), status));
        }
    }
    if matches!(route.body_kind, BodyKind::Webhook) {
        // `Nobody` has no permissions. The handler checks the webhook's own credentials.
        return Ok(Caller::Known(PrincipalId::Nobody));
    }
    let is_public = token::is_public_path(head.uri.path());
    let caller = token::caller(&responder.gateway, client, head, is_public)?;
    if let Caller::Known(who) = &caller {
        verify::mark_authenticated(client, *who);
    }
    cross_origin::check(responder.gateway.config(), head)?;
    Ok(caller)
}

/// Runs a routed request, and records its metrics. The handler's future is created and boxed first,
/// so that the returned future, which hyper moves, stays small.
fn run_route(
    mut responder: Responder,
    route: &'static Route,
    params: Params,
    head: Parts,
    caller: Caller,
) -> impl Future<Output = Response> + Send {
    let began = Instant::now();
    let span = span::begin(&head, &responder.id, Some(route));
    let handler = start_handler(&mut responder, route, params, head, caller);
    let handler = span::instrument(span, handler);
    let is_read = route.method == Method::GET;
    async move {
        let outcome = AssertUnwindSafe(handler).catch_unwind().await;
        let result = outcome.unwrap_or_else(|panic| Err(Failure::panicked(&*panic)));
        let result = result.and_then(|response| responder.charge(response, is_read));
        let response = result.unwrap_or_else(|failure| responder.error_response(&failure));
        let metrics = responder.gateway.metrics().route(route.index);
        metrics.record(response.status(), began.elapsed());
        responder.finish(response).await
    }
}

fn start_handler(
    responder: &mut Responder,
    route: &'static Route,
    params: Params,
    head: Parts,
    caller: Caller,
) -> HandlerFuture {
    let gateway = &responder.gateway;
    let admitted = match &caller {
        Caller::Known(who) => admit(gateway, route, *who).map(|permit| (*who, permit)),
        // Unauthenticated clients must not use up others' memory. `Anybody` has full access, but
        // is only a placeholder: `verify_and_handle` replaces it before the handler runs.
        Caller::Unverified(_) => Ok((PrincipalId::Anybody, Permit::default())),
    };
    let (who, permit) = match admitted {
        Ok(admitted) => admitted,
        Err(error) => return Box::pin(ready(Err(error.into()))),
    };

    let from = responder.exchange.client().address;
    let is_tls = host::is_tls(gateway.config(), &head.headers);
    let mut call = Call {
        gateway: gateway.clone(),
        service: gateway.service().clone(),
        principal: Principal::new(who, from).with_tls(is_tls),
        query_params: &route.query,
        head,
        params,
        pending_body: responder.pending_body.clone(),
        exchange: Arc::clone(&responder.exchange),
        permit,
    };

    match caller {
        Caller::Known(_) => match call.enter_account() {
            Ok(()) => {
                responder.payer = Payer::Known(call.service().context().account());
                route.handle(call)
            }
            Err(failure) => Box::pin(ready(Err(failure))),
        },
        Caller::Unverified(credential) => {
            let account = Arc::<OnceLock<Account>>::default();
            responder.payer = Payer::Later(Arc::clone(&account));
            Box::pin(verify_and_handle(route, call, credential, account))
        }
    }
}

/// Admits a request under the load limit, if its route has one.
fn admit(gateway: &GatewayState, route: &Route, who: PrincipalId) -> Result<Permit, ServiceError> {
    if !route.needs_admission {
        return Ok(Permit::default());
    }
    // The caller's own (`home`) account pays, since the request is not authorized yet.
    let account = gateway.service().auth().home(Principal::new(who, None));
    gateway.service().context().admit(account)
}

/// Verifies an uncached credential, and then passes the request to its handler.
async fn verify_and_handle(
    route: &'static Route,
    mut call: Call,
    credential: Credential,
    account: Arc<OnceLock<Account>>,
) -> Result<Response, Failure> {
    call.principal.who = verify::authenticate(&mut call, route.body_kind, &credential).await?;
    // A large body that was read for its signature stays charged until the response.
    if call.permit.bytes() <= UNCHARGED_BYTES_MAX {
        call.permit = admit(&call.gateway, route, call.principal.who)?;
    }
    call.enter_account()?;
    account.get_or_init(|| call.service().context().account());
    route.handle(call).await
}

/// The account whose memory budget a response is charged to.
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
struct Responder {
    gateway: GatewayState,
    exchange: Arc<Exchange>,
    id: HeaderValue,
    pending_body: PendingBody,
    cors: Option<Cors>,
    payer: Payer,
    accepts_gzip: bool,
    is_from_console: bool,
    /// The doctor reads the node's clock from this response's `Date`. hyper's own stands still
    /// after the clock was set back.
    shows_clock: bool,
}

impl Responder {
    /// Counts and logs a failure, and builds its response.
    fn error_response(&self, failure: &Failure) -> Response {
        self.gateway.metrics().count_error(failure.code());
        problem::log(failure.code(), &self.id);
        failure.response()
    }

    /// Counts a large `GET` response against the memory budget. Responses to other methods
    /// report a change, so they always go out; they are small.
    ///
    /// # Errors
    /// 429 `overloaded`.
    fn charge(&self, response: Response, is_read: bool) -> Result<Response, Failure> {
        let bytes = response.body().len();
        let is_charged = response.extensions().get::<Charged>().is_some();
        if !is_read || is_charged || bytes <= UNCHARGED_BYTES_MAX {
            return Ok(response);
        }
        let budget = self.gateway.service().context().responses();
        let charge = budget.try_take(self.payer.holder(), bytes)?;
        Ok(response.map(|body| match body {
            Body::Whole(text) => Body::Whole(charge.hold(text)),
            stream @ Body::Stream(_) => stream,
        }))
    }

    /// Completes a response. The unread body of the request is discarded first. If that fails,
    /// the response gets `Connection: close`.
    async fn finish(self, mut response: Response) -> Response {
        if let Some(preauth) = self.exchange.client().preauth() {
            Box::pin(preauth.throttle()).await;
        }

        if encoding::is_large(&response) {
            let encoded = encoding::compress_response(
                self.gateway.service(),
                self.payer.holder(),
                response,
                self.accepts_gzip,
            );
            response = Box::pin(encoded).await;
        }

        let headers = response.headers_mut();
        headers.insert(X_REQUEST_ID, self.id);
        if self.shows_clock
            && let Ok(date) = httpdate::fmt_http_date(SystemTime::now()).try_into()
        {
            headers.insert(http::header::DATE, date);
        }
        if self.is_from_console {
            cookie::remove_basic_challenge(headers);
        }
        if let Some(cors) = self.cors {
            cors.add_to(headers);
        }

        let is_reusable =
            verify::discard(&self.gateway, self.exchange.client(), &self.pending_body).await;
        if !is_reusable {
            self.exchange.mark_request_unread();
        }
        if !is_reusable || self.exchange.client().connection.is_refused() {
            let close = HeaderValue::from_static("close");
            response.headers_mut().insert(CONNECTION, close);
        }
        response
    }
}

fn not_found() -> Failure {
    let detail = "no route has this path: GET /openapi.json lists all routes";
    Failure::new("not_found", detail)
}

fn invalid_utf8() -> Failure {
    bad_name("path", "the path is not valid percent-encoded UTF-8")
}

/// Names the methods in the detail too, since curl shows no headers.
fn method_not_allowed(head: &http::request::Parts, allow: &HeaderValue) -> Failure {
    let methods = allow.to_str().unwrap_or_default();
    let mut detail = format!("the path does not support this method, only {methods}");
    let path = head.uri.path();
    if head.method == http::Method::POST && ["/v1/topics", "/v1/queues"].contains(&path) {
        detail += &format!("; create one with PUT {path}/NAME");
    }
    Failure::new("method_not_allowed", detail).with(ALLOW, allow.clone())
}

/// Returns the failure for a request that hyper could not parse, and rejected with `status`.
pub(crate) fn parse_failure(config: &GatewayConfig, status: StatusCode) -> Failure {
    let head_bytes_max = config.head_bytes_max;
    match status {
        StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE => {
            let preauth_bytes_max = preauth::HEAD_BYTES_MAX;
            let detail = format!(
                "a request may have at most {HEADERS_MAX} headers and {head_bytes_max} bytes \
                 before its body ({preauth_bytes_max} until the connection is authenticated): \
                 send less"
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
    if let Some(id) = headers.get(X_REQUEST_ID).map(HeaderValue::as_bytes)
        && (1..=REQUEST_ID_BYTES_MAX).contains(&id.len())
        && id.iter().all(u8::is_ascii_graphic)
        && let Ok(copy) = HeaderValue::from_bytes(id)
    {
        // A copy, because a slice of the head would keep hyper's read buffer in memory.
        return copy;
    }
    let id = gateway.service().context().entropy().request_id();
    HeaderValue::from_bytes(&id).expect("the id has only hex digits")
}
