//! [`Call`]: a routed and authenticated request, as its handler receives it.

use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, HeaderName, Uri};
use millrace_model::{Account, Name};
use millrace_service::{Messaging, Permit, Principal, Service, ServiceError, SubscriptionName};

use crate::http::body::{self, PendingBody, ReadOptions};
use crate::http::exchange::Exchange;
use crate::http::params::Params;
use crate::http::query::{Param, Query, SEQUENCE_MAX};
use crate::http::state::GatewayState;
use crate::problem::Failure;

const ACCOUNT: HeaderName = HeaderName::from_static("millrace-account");

/// The input of a handler.
pub struct Call {
    /// The state that all requests share.
    pub gateway: GatewayState,
    /// The service, scoped to the account of the request.
    pub service: Service,
    /// The authenticated caller.
    pub principal: Principal,
    /// The query parameters of the route. The double reference is half the size of a slice.
    pub query_params: &'static &'static [Param],
    /// The method, URI and headers.
    pub head: Parts,
    /// The parameters of the path.
    pub params: Params,
    /// The body; the first read takes it.
    pub pending_body: PendingBody,
    /// The client, and the state of its connection.
    pub exchange: Arc<Exchange>,
    /// The request's share of the node's memory budget. It is released when the call is dropped.
    pub permit: Permit,
}

impl Call {
    /// Selects the account of the request: the prefix of the first name in the path, or else the
    /// header, or else the caller's own account. Every routed request passes here before its
    /// handler.
    ///
    /// # Errors
    /// `invalid_name`, `invalid_account`, `rate_limited`, `quota_exceeded`.
    pub(crate) fn enter_account(&mut self) -> Result<(), Failure> {
        let from_header = account_header(&self.head.headers)?;
        let from_path = self.params.take_account(self.head.uri.path());
        if from_path.is_some()
            && let Some(param) = self.params.prefixed_param(self.head.uri.path())
        {
            let detail = "a name may have at most one account prefix";
            return Err(bad_name(param, detail));
        }
        if from_path.is_some() && from_header.is_some() && from_path != from_header {
            let detail = "the path and the header name different accounts: omit one of them";
            return Err(invalid_account(detail).into());
        }

        let service = self.gateway.service();
        let connection = &self.exchange.client().connection;
        self.service = service.enter(self.principal, from_path.or(from_header), connection)?;
        Ok(())
    }

    /// The service, scoped to the account of the request.
    pub fn service(&self) -> &Service {
        &self.service
    }

    pub(crate) fn messaging(&self) -> Messaging<'_> {
        self.service.messaging()
    }

    /// Returns the decoded path parameter `name`, or an empty string if the route has none.
    pub fn param(&self, name: &str) -> &str {
        self.optional_param(name).unwrap_or("")
    }

    /// Returns the decoded path parameter `name`, if the route has it.
    pub fn optional_param(&self, name: &str) -> Option<&str> {
        self.params.get(self.head.uri.path(), name)
    }

    /// Parses the path parameter `name` as a [`Name`].
    ///
    /// # Errors
    /// 400 `invalid_name`.
    pub fn name(&self, name: &str) -> Result<Name, Failure> {
        Name::new(self.param(name)).map_err(|error| bad_name(name, &error.to_string()))
    }

    /// Like [`Call::name`], but refuses the name `reserved`. Another route has that path, so a
    /// resource of that name could be created but not read.
    ///
    /// # Errors
    /// 400 `invalid_name`.
    pub fn name_other_than(&self, name: &str, reserved: &str) -> Result<Name, Failure> {
        if self.param(name) == reserved {
            let why = format!("the name {reserved:?} is reserved: another route uses its path");
            return Err(bad_name(name, &why));
        }
        self.name(name)
    }

    /// Returns the path parameters `topic` and `subscription`, in this order.
    pub fn subscription(&self) -> SubscriptionName<'_> {
        SubscriptionName::new(self.param("topic"), self.param("subscription"))
    }

    /// Parses the path parameter `sequence`.
    ///
    /// # Errors
    /// 400 `invalid_sequence`.
    pub fn sequence(&self) -> Result<u64, Failure> {
        if let Ok(sequence @ ..=SEQUENCE_MAX) = self.param("sequence").parse::<u64>() {
            return Ok(sequence);
        }
        let detail = "the sequence must be a whole number, as shown in the list of events";
        Err(Failure::new("invalid_sequence", detail).at("sequence"))
    }

    /// Parses the query, and refuses parameters that the route does not declare.
    ///
    /// # Errors
    /// 400 `unknown_parameter` or `invalid_parameter`.
    pub fn query(&self) -> Result<Query, Failure> {
        Query::parse(self.head.uri.query().unwrap_or(""), self.query_params)
    }

    /// Parses the query of a publish or send, given the result of looking up its destination. A
    /// wrong query is reported first, unless the destination `ignores` unknown parameters.
    pub(crate) fn query_for<T, E: Into<Failure>>(
        &self,
        destination: Result<T, E>,
        ignores: fn(&T) -> bool,
    ) -> Result<(Query, T), Failure> {
        let query = match &destination {
            Ok(resource) if ignores(resource) => {
                Query::parse_known(self.head.uri.query().unwrap_or(""), self.query_params)
            }
            _ => self.query(),
        };
        Ok((query?, destination.map_err(Into::into)?))
    }

    /// Drops the headers and the query. They share hyper's read buffer, and would keep all of it in
    /// memory while the request waits.
    pub fn keep_path_only(&mut self) {
        self.head.headers = HeaderMap::new();
        if let Ok(uri) = Uri::try_from(self.head.uri.path()) {
            self.head.uri = uri;
        }
    }

    /// Whether the body has one of these media types, or none.
    #[must_use]
    pub fn has_media_type(&self, accepted: &[&str]) -> bool {
        let Some(value) = self.head.headers.get(http::header::CONTENT_TYPE) else {
            return true;
        };
        let text = value.to_str().unwrap_or_default();
        let essence = text.split(';').next().unwrap_or_default().trim();
        accepted
            .iter()
            .any(|media_type| essence.eq_ignore_ascii_case(media_type))
    }

    /// Reads and decompresses the body, which may have at most `limit` bytes.
    ///
    /// # Errors
    /// 408, 413 with `code`, 415, 429, or 400 when the connection broke.
    pub async fn read_body(&mut self, limit: usize, code: &'static str) -> Result<Bytes, Failure> {
        let read_options = ReadOptions {
            headers: &self.head.headers,
            permit: &mut self.permit,
            timeout: self.gateway.config().body_read_max,
            limit,
            code,
        };
        body::read(&self.pending_body, read_options).await
    }
}

/// Parses the `Millrace-Account` header.
///
/// # Errors
/// `invalid_account`.
pub(crate) fn account_header(headers: &HeaderMap) -> Result<Option<Account>, ServiceError> {
    let Some(value) = headers.get(ACCOUNT) else {
        return Ok(None);
    };
    let account = value.to_str().unwrap_or_default().parse::<Account>();
    account
        .map(Some)
        .map_err(|error| invalid_account(error.to_string()))
}

fn invalid_account(detail: impl Into<String>) -> ServiceError {
    ServiceError::problem(ACCOUNT.as_str(), "invalid_account", detail)
}

/// Returns the 400 error for a path parameter that is not a valid name.
pub fn bad_name(param: &str, detail: &str) -> Failure {
    Failure::new("invalid_name", detail).at(param)
}
