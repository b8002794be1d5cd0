//! `/v1/accounts`.

use http::StatusCode;
use millrace_model::user::AccountConfig;

use crate::api::catalog::named;
use crate::api::catalog::view::{ADDED, View};
use crate::http::call::Call;
use crate::http::{etag, json};
use crate::problem::Failure;
use crate::response::Response;

/// An account as answers show it.
pub(crate) type AccountView<'a> = View<'a, AccountConfig>;

/// Lists accounts.
pub(crate) async fn list(call: Call) -> Result<Response, Failure> {
    let query = call.query()?;
    let accounts = call
        .service()
        .auth()
        .accounts(call.principal, query.span())
        .await?;
    Ok(named::list(&accounts, query.limit()))
}

/// Shows an account.
pub(crate) async fn show(call: Call) -> Result<Response, Failure> {
    call.query()?;
    let account = call
        .service()
        .auth()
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
        .auth()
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
        .auth()
        .delete_account(call.principal, name, &precondition);
    deleted.await?;
    Ok(json::empty(StatusCode::NO_CONTENT))
}
