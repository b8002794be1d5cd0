//! Other protocols on the same port. A [`ProtocolAdapter`] handles requests that match no route,
//! calls the same service, and responds in its own format.

use std::fmt;
use std::net::IpAddr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures::FutureExt as _;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, StatusCode};
use millrace_model::config::link::{ClusterTag, LINK_HEADER};
use millrace_model::{Account, BoxFuture};
use millrace_service::{
    Incoming, Options, Permit, Principal, PrincipalId, Refused, Service, ServiceError, Signer,
};
use tracing::Instrument as _;

use crate::api::messaging::decode;
use crate::auth::token::{self, Caller, Credential, is_signed};
use crate::auth::{signature, verify};
use crate::http::body::{self, PendingBody, ReadOptions, has_small_body};
use crate::http::call::{Call, account_header};
use crate::http::exchange::Exchange;
use crate::http::params::Params;
use crate::http::query::Param;
use crate::http::state::GatewayState;
use crate::http::{host, span};
use crate::problem::{self, Failure, codes};
use crate::response::{Body, Response};

/// Adapter requests take none of the native API's query parameters.
const NO_PARAMETERS: &[Param] = &[];

/// Serves a protocol other than the native API, such as SQS.
pub trait ProtocolAdapter: fmt::Debug + Send + Sync {
    /// All supported actions, by their names in metrics, such as `sqs:SendMessage`.
    fn actions(&self) -> Vec<&'static str>;

    /// Whether a request belongs to this protocol. Called only if no route matches.
    fn recognises(&self, head: &Parts) -> bool;

    /// Handles a request.
    fn handle(&self, request: AdapterRequest) -> BoxFuture<'static, AdapterResponse>;
}

/// The response of a [`ProtocolAdapter`].
#[derive(Debug)]
pub struct AdapterResponse {
    /// The requested action, if recognised: one of [`ProtocolAdapter::actions`].
    pub action: Option<&'static str>,
    /// The error code if the request failed: see `broker/docs/reference/errors.md`.
    pub problem: Option<String>,
    /// The HTTP response.
    pub response: http::Response<Bytes>,
}

/// A request of another protocol.
pub struct AdapterRequest {
    /// The head of the request.
    pub head: Parts,
    /// The id of the request, as logs name it.
    pub id: HeaderValue,
    gateway: GatewayState,
    /// Unscoped until the caller is authenticated, then scoped to the request's account.
    service: Service,
    pending_body: PendingBody,
    permit: Permit,
    exchange: Arc<Exchange>,
    /// The access key that the request names. Its signature is verified later, with the body.
    signer: Option<Signer>,
    /// The caller, once authenticated.
    who: Option<PrincipalId>,
}

impl AdapterRequest {
    pub(crate) fn new(
        gateway: GatewayState,
        exchange: Arc<Exchange>,
        head: Parts,
        id: HeaderValue,
        pending_body: PendingBody,
    ) -> Self {
        Self {
            head,
            id,
            service: gateway.service().clone(),
            gateway,
            pending_body,
            permit: Permit::default(),
            exchange,
            signer: None,
            who: None,
        }
    }

    /// The service that handles the request.
    #[must_use]
    pub fn service(&self) -> &Service {
        &self.service
    }

    /// Scopes the request to an account: the one in `Millrace-Account`, else `named`, else the
    /// caller's own.
    ///
    /// # Errors
    /// `invalid_account`, `rate_limited`, `quota_exceeded`.
    pub fn enter(
        &mut self,
        principal: Principal,
        named: Option<Account>,
    ) -> Result<(), ServiceError> {
        let account = account_header(&self.head.headers)?.or(named);
        let service = self.gateway.service();
        let connection = &self.exchange.client().connection;

        // Drop any earlier scope first, so that the request counts as in flight only once.
        self.service = service.clone();
        self.service = service.enter(principal, account, connection)?;
        Ok(())
    }

    /// Whether authentication is off, in which case signatures need not be valid.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.gateway.config().tokens.is_none()
    }

    /// Whether the connection is encrypted.
    #[must_use]
    pub fn is_encrypted(&self) -> bool {
        self.gateway.config().tls.is_some()
    }

    /// The hosts that the client may have signed: the one in the request, and that of the public
    /// URL, which a proxy may have replaced.
    pub fn hosts(&self) -> impl Iterator<Item = &str> {
        let replaced = host::public_if_different(self.gateway.config(), &self.head);
        [host::requested(&self.head)].into_iter().chain(replaced)
    }

    /// Returns those of [`AdapterRequest::hosts`] that have a port, with the port removed.
    pub fn hosts_without_port(&self) -> impl Iterator<Item = &str> {
        self.hosts().filter_map(|host| {
            let name = host::without_port(host);
            (name != host).then_some(name)
        })
    }

    /// Drops the headers and the URI. They share the connection's read buffer, and would keep all
    /// of it in memory while the request waits.
    pub fn drop_head(&mut self) {
        self.head.headers = HeaderMap::new();
        self.head.uri = http::Uri::default();
    }

    /// The address of the client.
    #[must_use]
    pub fn client_address(&self) -> Option<IpAddr> {
        self.exchange.client().address
    }

    /// The caller's account, or the default account while the caller is unknown.
    fn payer(&self) -> Account {
        let who = self.who.or(self.signer.as_ref().map(|signer| signer.who));
        let principal = Principal::new(who.unwrap_or(PrincipalId::Anybody), None);
        self.service.auth().home(principal)
    }

    /// Reads the body without decompressing it. Credentials in the head are checked first. If
    /// `body_has_credentials`, the caller may still be unknown, and then the body is not charged to
    /// the memory budget for events.
    ///
    /// # Errors
    /// `body_too_large`, `request_timeout`, `incomplete_body`, `overloaded`, and as
    /// [`AdapterRequest::principal`].
    pub async fn read_body(&mut self, body_has_credentials: bool) -> Result<Bytes, ServiceError> {
        let service = self.gateway.service().clone();
        let needs_no_caller = self.is_open() || self.pending_body.is_read();
        if is_signed(&self.head) {
            self.signer = match signature::find_signer(&service, &self.head).await {
                // SDKs always sign, even with a dummy key.
                Err(_) if self.is_open() => None,
                signer => Some(signer?),
            };
        } else if !needs_no_caller && !body_has_credentials && self.who.is_none() {
            self.who = Some(self.authenticate_head().await?);
        }

        if !has_small_body(&self.head.headers) {
            let is_known = needs_no_caller || self.signer.is_some() || self.who.is_some();
            self.permit = if is_known {
                service.context().admit(self.payer())?
            } else {
                service.context().admit_component(self.payer())?
            };
        }

        let config = self.gateway.config();
        let mut read_options = ReadOptions {
            headers: &self.head.headers,
            permit: &mut self.permit,
            timeout: config.body_read_max,
            limit: config.request_bytes_max,
            code: "body_too_large",
        };
        let result = body::read_encoded(&self.pending_body, &mut read_options).await;
        result.map_err(Failure::into_service_error)
    }

    /// Decodes the events and publish options, in any format that the native API accepts.
    /// `resource_path` becomes the `source` of a plain body.
    ///
    /// # Errors
    /// Fails only if the whole request is invalid. An invalid event in a batch is reported in its
    /// own result.
    pub async fn events(
        &mut self,
        resource_path: &str,
    ) -> Result<(Vec<Result<Incoming, Refused>>, Options), ServiceError> {
        let mut call = Call {
            gateway: self.gateway.clone(),
            service: self.service.clone(),
            principal: Principal::BROKER,
            query_params: &NO_PARAMETERS,
            head: self.head.clone(),
            params: Params::default(),
            pending_body: self.pending_body.clone(),
            exchange: Arc::clone(&self.exchange),
            permit: self.service.context().admit(self.payer())?,
        };
        let decoded = decode::read(&mut call, resource_path).await;
        self.permit = call.permit;
        let decoded = decoded.map_err(Failure::into_service_error)?;
        Ok((decoded.events, decoded.options))
    }

    /// Authenticates the caller, by an AWS signature or as the native API does, and enters the
    /// request's account.
    ///
    /// # Errors
    /// Those of [`AdapterRequest::enter`], `unauthenticated`, `invalid_credentials`,
    /// `request_expired`, `secrets_missing`, or an availability error.
    pub async fn principal(&mut self, body: &[u8]) -> Result<Principal, ServiceError> {
        let who = match (&self.signer, self.who) {
            (Some(signer), _) => signature::verify(&self.gateway, signer, &self.head, body)?,
            (None, Some(who)) => who,
            (None, None) => self.authenticate_head().await?,
        };
        self.enter_as(who)
    }

    /// Authenticates the caller from the request head alone.
    async fn authenticate_head(&self) -> Result<PrincipalId, ServiceError> {
        if is_signed(&self.head) && self.is_open() {
            // An unverified signature proves no identity.
            return Ok(PrincipalId::Anybody);
        }

        let client = self.exchange.client();
        let service = self.gateway.service();
        match token::caller(&self.gateway, client, &self.head, false) {
            Ok(Caller::Known(who)) => Ok(who),
            Ok(Caller::Unverified(Credential::Token(token))) => {
                let owner = verify::token_owner(&self.gateway, &token);
                Box::pin(owner).await.map_err(Failure::into_service_error)
            }
            Ok(Caller::Unverified(Credential::Certificate(login))) => {
                service.auth().confirm_login(login).await
            }
            Ok(Caller::Unverified(Credential::Signature)) | Err(_) => Err(unsigned()),
        }
    }

    /// Enters the account for a caller whom the adapter has authenticated itself.
    ///
    /// # Errors
    /// `invalid_account`, `rate_limited`, `quota_exceeded`.
    pub fn enter_as(&mut self, who: PrincipalId) -> Result<Principal, ServiceError> {
        verify::mark_authenticated(self.exchange.client(), who);
        self.who = Some(who);
        let is_tls = host::is_tls(self.gateway.config(), &self.head.headers);
        let principal = Principal::new(who, self.client_address()).with_tls(is_tls);
        self.enter(principal, None)?;
        Ok(principal)
    }

    /// Resolves once the client has stopped sending, but no sooner than a short grace period after
    /// `begun`, so that a receive can still lease ready messages.
    pub async fn closed(&self, begun: Instant) {
        self.exchange.closed_after_grace(begun.into()).await;
    }
}

/// The HTTP status that the native API uses for this error.
#[must_use]
pub fn error_status(error: &ServiceError) -> StatusCode {
    codes::status(error.code())
}

fn unsigned() -> ServiceError {
    let detail = "a signature is required: create an access key with `millrace key create USER \
                  --access-key`";
    ServiceError::problem("authorization", "unauthenticated", detail)
}

impl fmt::Debug for AdapterRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AdapterRequest")
            .field("head", &self.head)
            .finish_non_exhaustive()
    }
}

/// Passes a request to its adapter, and records metrics and the trace span.
pub(crate) async fn dispatch(adapter: &dyn ProtocolAdapter, request: AdapterRequest) -> Response {
    let gateway = request.gateway.clone();
    let id = request.id.clone();
    if let Some(tag) = link_cluster(&request.head.headers)
        && let Err(error) = gateway.service().context().check_other_cluster(tag)
    {
        return refused(&gateway, &id, &error.into());
    }

    let began = Instant::now();
    let span = span::begin(&request.head, &id, None);
    let exchange = Arc::clone(&request.exchange);
    let handler = async { adapter.handle(request).await }.instrument(span.clone());
    let outcome = match AssertUnwindSafe(handler).catch_unwind().await {
        Ok(outcome) => outcome,
        Err(panic) => return refused(&gateway, &id, &Failure::panicked(&*panic)),
    };

    if let Some(code) = &outcome.problem {
        gateway.metrics().count_error(code);
        problem::log(code, &id);
        if code == "invalid_credentials" {
            Box::pin(verify::record_failure(&gateway, exchange.client())).await;
        }
    }

    let status = outcome.response.status();
    span::end(&span, status, outcome.problem.as_deref());
    if let Some(action) = outcome.action {
        span.record("otel.name", action);
        let metrics = gateway.metrics().action(action);
        metrics.record(status, began.elapsed());
    }
    outcome.response.map(Body::from)
}

/// Returns the cluster whose link sent the request, if any.
fn link_cluster(headers: &HeaderMap) -> Option<ClusterTag> {
    let tag = headers.get(LINK_HEADER)?.to_str().ok()?;
    ClusterTag::try_from(tag.to_owned()).ok()
}

fn refused(gateway: &GatewayState, id: &HeaderValue, failure: &Failure) -> Response {
    gateway.metrics().count_error(failure.code());
    problem::log(failure.code(), id);
    failure.response()
}
