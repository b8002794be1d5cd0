//! `/v1/queues/{queue}/policy` and `/v1/topics/{topic}/policy`: who may do what with them.

use http::StatusCode;
use millrace_model::access::{PolicyOwner, ResourcePolicyConfig};

use crate::api::catalog::named;
use crate::api::catalog::view::{ADDED, View};
use crate::http::call::Call;
use crate::http::{etag, json};
use crate::problem::Failure;
use crate::response::Response;

/// The policy of a queue or topic as answers show it.
pub(crate) type ResourcePolicyView<'a> = View<'a, ResourcePolicyConfig>;

/// The queue or topic of the path.
fn owner(call: &Call) -> Result<PolicyOwner, Failure> {
    match call.param("topic") {
        "" => Ok(PolicyOwner::Queue(call.name("queue")?)),
        _ => Ok(PolicyOwner::Topic(call.name("topic")?)),
    }
}

/// Shows the policy.
pub(crate) async fn show(call: Call) -> Result<Response, Failure> {
    call.query()?;
    let owner = owner(&call)?;
    let policy = call
        .service()
        .auth()
        .resource_policy(call.principal, &owner);
    named::show(&call, &*policy.await?)
}

/// Sets the policy.
pub(crate) async fn put(mut call: Call) -> Result<Response, Failure> {
    call.query()?;
    let owner = owner(&call)?;
    let config: ResourcePolicyConfig = json::config(&mut call, owner.name(), ADDED).await?;
    let precondition = etag::precondition(&call.head.headers)?;
    let put =
        call.service()
            .auth()
            .put_resource_policy(call.principal, owner, config, &precondition);
    Ok(named::put(&put.await?))
}

/// Takes the policy away.
pub(crate) async fn delete(call: Call) -> Result<Response, Failure> {
    call.query()?;
    let precondition = etag::precondition(&call.head.headers)?;
    let owner = owner(&call)?;
    let deleted =
        call.service()
            .auth()
            .delete_resource_policy(call.principal, owner, &precondition);
    deleted.await?;
    Ok(json::empty(StatusCode::NO_CONTENT))
}
