//! `/v1/queues/{queue}/policy` and `/v1/topics/{topic}/policy`: who may do what with them.

use millrace_gateway::http::call::Call;
use millrace_gateway::http::{etag, json};
use millrace_gateway::problem::Failure;
use millrace_model::auth::access::{PolicyOwner, ResourcePolicyConfig};

use crate::api::catalog::project;
use crate::api::catalog::resource::read_config;
use crate::api::catalog::view::{Kind, View};
use crate::api::reply::{Reply, no_content};

/// The policy of a queue or topic as answers show it.
pub(crate) type ResourcePolicyView<'a> = View<'a, ResourcePolicyConfig>;

impl Kind for ResourcePolicyConfig {
    const NAME: &'static str = "ResourcePolicy";
}

/// The queue or topic of the path.
fn owner(call: &Call) -> Result<PolicyOwner, Failure> {
    match call.param("topic") {
        "" => Ok(PolicyOwner::Queue(call.name("queue")?)),
        _ => Ok(PolicyOwner::Topic(call.name("topic")?)),
    }
}

pub(crate) async fn show(call: Call) -> Reply {
    let owner = owner(&call)?;
    let auth = call.service().auth();
    let policy = auth.resource_policy(call.principal, &owner).await?;
    View::new(&policy.name, &policy.settings).conditional_response(&call)
}

/// Sets the policy.
pub(crate) async fn put(mut call: Call) -> Reply {
    project::enter(&mut call)?;
    let owner = owner(&call)?;
    let config = read_config(&mut call, owner.name()).await?;
    let precondition = etag::precondition(&call.head.headers)?;
    let auth = call.service().auth();
    let put = auth.put_resource_policy(call.principal, owner, config, &precondition);
    let put = put.await?;
    let view = View::new(&put.thing.name, &put.thing.settings);
    Ok(view.response(json::put_status(put.is_new)))
}

/// Takes the policy away.
pub(crate) async fn delete(call: Call) -> Reply {
    let precondition = etag::precondition(&call.head.headers)?;
    let owner = owner(&call)?;
    let auth = call.service().auth();
    let deleted = auth.delete_resource_policy(call.principal, owner, &precondition);
    deleted.await?;
    Ok(no_content())
}
