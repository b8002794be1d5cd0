//! `/v1/policies`: what users may do.

use millrace_gateway::http::call::Call;
use millrace_gateway::http::json;
use millrace_model::auth::access::PolicyConfig;
use millrace_model::catalog::Policy;
use millrace_model::document::JsonDocument;
use millrace_model::limit;
use millrace_service::{ServiceError, cloud_policies};
use serde::Deserialize;
use utoipa::ToSchema;

use crate::api::catalog::resource::Endpoint;
use crate::api::catalog::view::Kind;
use crate::api::reply::{Reply, ok};

impl Kind for PolicyConfig {
    const NAME: &'static str = "Policy";
    const BUILT_IN: bool = true;
}

impl Endpoint for Policy {
    const COLLECTION: &'static str = "policies";
    const RESERVED: Option<&'static str> = Some("convert");
    const BODY_REQUIRED: bool = true;
}

/// A policy from another cloud provider.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ConvertBody {
    /// The policy in AWS IAM or Tencent Cloud CAM format.
    #[schema(value_type = Object)]
    document: JsonDocument,
    /// Your account number in the policy; resources of other accounts keep their number. Defaults
    /// to the only number that is not another account of this broker.
    #[serde(default)]
    own_account: Option<String>,
}

/// Says what a policy of another cloud is here.
pub(crate) async fn convert(mut call: Call) -> Reply {
    call.query()?;
    let body = json::read_up_to(&mut call, limit::RESOURCE_POLICY_BYTES_MAX).await?;
    let body: ConvertBody = json::parse(&body)?;
    let accounts = cloud_policies::Accounts {
        own: body.own_account.as_deref(),
        known: &|number| call.service().auth().other_account(number),
    };
    let policy = cloud_policies::policy(&body.document.0, &accounts);
    let policy = policy.map_err(|why| ServiceError::problem("/document", "invalid_value", why))?;
    Ok(ok(&policy))
}
