//! One request on its way to its handler.

use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, HeaderName, Uri};
use millrace_model::{Account, Name};
use millrace_service::{Permit, Principal, Service, ServiceError};

use crate::http::body::{self, Reading, Unread};
use crate::http::exchange::Exchange;
use crate::http::params::Params;
use crate::http::query::{Param, Query, SEQUENCE_MAX};
use crate::http::state::GatewayState;
use crate::problem::Failure;

/// The header that names the account.
const ACCOUNT: HeaderName = HeaderName::from_static("millrace-account");

/// A request with what the handlers need of it.
pub struct Call {
    /// The state that all requests share.
    pub gateway: GatewayState,
    /// The broker, as the account of the request sees it.
    pub service: Service,
    /// Who asks.
    pub principal: Principal,
    /// The query parameters of the route. The double reference is half the size of a slice.
    pub known: &'static &'static [Param],
    /// The method, URI and headers.
    pub head: Parts,
    /// The parameters of the path.
    pub params: Params,
    /// The body; the first read takes it.
    pub unread: Unread,
    /// What the connection tells of its client.
    pub exchange: Arc<Exchange>,
    /// The request's share of the node's memory budget, given back when it is answered.
    pub permit: Permit,
}

impl Call {
    /// Selects the account of the request: the prefix of the first name in the path, or else the
    /// header, or else the caller's own account. Every routed request passes here before its
    /// handler.
    ///
    /// # Errors
    /// `invalid_name`, `invalid_account`, `rate_limited`, `quota_exceeded`.
    pub(crate) fn enter(&mut self) -> Result<(), Failure> {
        let asked = account_header(&self.head.headers)?;
        let named = self.params.take_account(self.head.uri.path());
        if let Some(param) = named.and_then(|_| self.params.with_account(self.head.uri.path())) {
            return Err(bad_name(
                param,
                "a name may have at most one account prefix",
            ));
        }
        if named.is_some() && asked.is_some() && named != asked {
            let detail = "the path and the header name different accounts: omit one of them";
            return Err(invalid_account(detail).into());
        }
        let (service, connection) = (self.gateway.service(), &self.exchange.client().connection);
        self.service = service.enter(self.principal, named.or(asked), connection)?;
        Ok(())
    }

    /// The service, scoped to the account of the request.
    pub fn service(&self) -> &Service {
        &self.service
    }

    /// The part of the path that the route names `name`, decoded.
    pub fn param(&self, name: &str) -> &str {
        self.optional_param(name).unwrap_or("")
    }

    /// The same; `None` if the route has no such parameter.
    pub fn optional_param(&self, name: &str) -> Option<&str> {
        self.params.get(self.head.uri.path(), name)
    }

    /// The same, as a [`Name`].
    ///
    /// # Errors
    /// 400 `invalid_name`.
    pub fn name(&self, name: &str) -> Result<Name, Failure> {
        Name::new(self.param(name)).map_err(|error| bad_name(name, &error.to_string()))
    }

    /// As [`Call::name`], for a thing that is put. A route has the path of a thing called
    /// `reserved`, so such a thing could not be shown.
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

    /// The topic and subscription that the path names.
    pub fn subscription(&self) -> (&str, &str) {
        (self.param("topic"), self.param("subscription"))
    }

    /// The `sequence` of the path.
    ///
    /// # Errors
    /// 400 `invalid_sequence`.
    pub fn sequence(&self) -> Result<u64, Failure> {
        let sequence = self.param("sequence").parse().ok();
        sequence
            .filter(|sequence| *sequence <= SEQUENCE_MAX)
            .ok_or_else(|| {
                let detail = "the sequence must be a whole number, as shown in the list of events";
                Failure::new("invalid_sequence", detail).at("sequence")
            })
    }

    /// The query; parameters that the route does not have are refused.
    ///
    /// # Errors
    /// 400 `unknown_parameter` or `invalid_parameter`.
    pub fn query(&self) -> Result<Query, Failure> {
        Query::parse(self.head.uri.query().unwrap_or(""), self.known)
    }

    /// Lets go of all of the head but the path: while a request waits, a few bytes of its head
    /// would keep hyper's whole buffer in memory.
    pub fn keep_path_only(&mut self) {
        self.head.headers = HeaderMap::new();
        if let Ok(uri) = Uri::try_from(self.head.uri.path()) {
            self.head.uri = uri;
        }
    }

    /// The whole body.
    ///
    /// # Errors
    /// 408, 413 with `code`, 415, 429, or 400 when the connection broke.
    pub async fn read_body(&mut self, limit: usize, code: &'static str) -> Result<Bytes, Failure> {
        let reading = Reading {
            headers: &self.head.headers,
            permit: &mut self.permit,
            time: self.gateway.config().body_read_max,
            limit,
            code,
        };
        body::read(&self.unread, reading).await
    }
}

/// The account that a header names.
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

/// 400: a part of the path is not a name.
pub fn bad_name(param: &str, detail: &str) -> Failure {
    Failure::new("invalid_name", detail).at(param)
}
