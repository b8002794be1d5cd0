//! `/v1/accounts`, and the account that a request is about.

use http::{HeaderMap, HeaderName, StatusCode};
use millrace_model::account::Account;
use millrace_model::user::AccountConfig;
use millrace_service::ServiceError;

use crate::call::{Call, bad_name};
use crate::problem::Failure;
use crate::response::Response;
use crate::view::{ADDED, View};
use crate::{etag, json, named};

/// The header that names the account.
const ACCOUNT: HeaderName = HeaderName::from_static("millrace-account");

/// An account as answers show it.
pub(crate) type AccountView<'a> = View<'a, AccountConfig>;

/// The account that a header names.
///
/// # Errors
/// `invalid_account`.
pub(crate) fn asked(headers: &HeaderMap) -> Result<Option<Account>, ServiceError> {
    let Some(value) = headers.get(ACCOUNT) else {
        return Ok(None);
    };
    let account = value.to_str().unwrap_or_default().parse::<Account>();
    account
        .map(Some)
        .map_err(|error| invalid(error.to_string()))
}

fn invalid(detail: impl Into<String>) -> ServiceError {
    ServiceError::problem(ACCOUNT.as_str(), "invalid_account", detail)
}

impl Call {
    /// Selects the account of the request: the prefix of the first name in the path, or else the
    /// header, or else the caller's own account. Every routed request passes here before its
    /// handler.
    ///
    /// # Errors
    /// `invalid_name`, `invalid_account`, `rate_limited`, `quota_exceeded`.
    pub(crate) fn enter(&mut self) -> Result<(), Failure> {
        let asked = asked(&self.head.headers)?;
        let named = self.params.take_account(self.head.uri.path());
        if let Some(param) = named.and_then(|_| self.params.with_account(self.head.uri.path())) {
            return Err(bad_name(param, "a name has at most one account in front"));
        }
        if named.is_some() && asked.is_some() && named != asked {
            let detail = "the path names another account than the header: leave one of them out";
            return Err(invalid(detail).into());
        }
        let (service, connection) = (self.gateway.service(), &self.exchange.client().connection);
        self.service = service.enter(self.principal, named.or(asked), connection)?;
        Ok(())
    }
}

/// Lists accounts.
pub(crate) async fn list(call: Call) -> Result<Response, Failure> {
    let query = call.query()?;
    let accounts = call
        .service()
        .accounts(call.principal, query.span())
        .await?;
    Ok(named::list(&accounts, query.limit()))
}

/// Shows an account.
pub(crate) async fn show(call: Call) -> Result<Response, Failure> {
    call.query()?;
    let account = call
        .service()
        .account_called(call.principal, call.param("account"));
    named::show(&call, &*account.await?)
}

/// Creates, changes or confirms an account.
pub(crate) async fn put(mut call: Call) -> Result<Response, Failure> {
    call.query()?;
    let name = call.name("account")?;
    let config: AccountConfig = json::config(&mut call, &name, ADDED).await?;
    let precondition = etag::precondition(&call.head.headers)?;
    let put = call
        .service()
        .put_account(call.principal, name, config, &precondition);
    Ok(named::put(&put.await?))
}

/// Deletes an account.
pub(crate) async fn delete(call: Call) -> Result<Response, Failure> {
    call.query()?;
    let precondition = etag::precondition(&call.head.headers)?;
    let name = call.name("account")?;
    let deleted = call
        .service()
        .delete_account(call.principal, name, &precondition);
    deleted.await?;
    Ok(json::empty(StatusCode::NO_CONTENT))
}
