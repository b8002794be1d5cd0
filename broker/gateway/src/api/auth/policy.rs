//! `/v1/policies`: what users may do.

use http::StatusCode;
use millrace_model::access::{PolicyConfig, clouds};
use millrace_model::document::JsonDocument;
use millrace_model::limit;
use millrace_service::ServiceError;
use serde::Deserialize;
use utoipa::ToSchema;

use crate::api::catalog::named;
use crate::api::catalog::view::{ADDED, View};
use crate::http::call::Call;
use crate::http::{etag, json};
use crate::problem::Failure;
use crate::response::Response;

/// A policy as answers show it.
pub(crate) type PolicyView<'a> = View<'a, PolicyConfig>;

/// Lists policies.
pub(crate) async fn list(call: Call) -> Result<Response, Failure> {
    let query = call.query()?;
    let policies = call.service().auth().policies(call.principal, query.span());
    let policies = policies.await?;
    Ok(named::list(&policies, query.limit()))
}

/// Shows a policy.
pub(crate) async fn show(call: Call) -> Result<Response, Failure> {
    call.query()?;
    let policy = call
        .service()
        .auth()
        .policy(call.principal, call.param("policy"));
    named::show(&call, &*policy.await?)
}

/// Creates, changes or confirms a policy.
pub(crate) async fn put(mut call: Call) -> Result<Response, Failure> {
    call.query()?;
    let name = call.name_other_than("policy", "convert")?;
    let config: PolicyConfig = json::config(&mut call, &name, ADDED).await?;
    let precondition = etag::precondition(&call.head.headers)?;
    let put = call
        .service()
        .auth()
        .put_policy(call.principal, name, config, &precondition);
    Ok(named::put(&put.await?))
}

/// Deletes a policy.
pub(crate) async fn delete(call: Call) -> Result<Response, Failure> {
    call.query()?;
    let precondition = etag::precondition(&call.head.headers)?;
    let name = call.name("policy")?;
    let deleted = call
        .service()
        .auth()
        .delete_policy(call.principal, name, &precondition);
    deleted.await?;
    Ok(json::empty(StatusCode::NO_CONTENT))
}

/// A policy of another cloud.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ConvertBody {
    /// The policy as AWS IAM or Tencent Cloud CAM has it.
    #[schema(value_type = Object)]
    document: JsonDocument,
    /// Your account as the policy writes it; resources of other accounts keep their number. When
    /// absent, it is the one number that is no other account of this broker.
    #[serde(default)]
    #[schema(nullable = false)]
    own_account: Option<String>,
}

/// Says what a policy of another cloud is here.
pub(crate) async fn convert(mut call: Call) -> Result<Response, Failure> {
    call.query()?;
    let body = json::read_up_to(&mut call, limit::RESOURCE_POLICY_BYTES_MAX).await?;
    let body: ConvertBody = json::parse(&body)?;
    let accounts = clouds::Accounts {
        own: body.own_account.as_deref(),
        known: &|number| call.service().auth().other_account(number),
    };
    let policy = clouds::policy(&body.document.0, &accounts);
    let policy = policy.map_err(|why| ServiceError::problem("/document", "invalid_value", why))?;
    Ok(json::answer(StatusCode::OK, &policy))
}
