//! `/v1/users`, `/v1/teams`, the keys of users, and `/v1/me`.

use http::StatusCode;
use millrace_gateway::http::call::{Call, bad_name};
use millrace_gateway::http::query::Param;
use millrace_gateway::http::{json, rfc3339};
use millrace_gateway::problem::Failure;
use millrace_model::auth::access::PolicyConfig;
use millrace_model::auth::user::{AccessSalt, Key, KeyConfig, TeamConfig, UserConfig};
use millrace_model::base::id::KeyId;
use millrace_model::catalog::{Team, User};
use millrace_model::config::link::ClusterTag;
use millrace_model::{Name, limit};
use millrace_service::ServiceError;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::api::catalog::resource::Endpoint;
use crate::api::catalog::view::{Kind, View};
use crate::api::param;
use crate::api::reply::{Reply, no_content, ok, single_page};

type UserView<'a> = View<'a, UserConfig>;

impl Kind for UserConfig {
    const NAME: &'static str = "User";
}

impl Endpoint for User {
    const COLLECTION: &'static str = "users";
}

impl Kind for TeamConfig {
    const NAME: &'static str = "Team";
}

impl Endpoint for Team {
    const COLLECTION: &'static str = "teams";
}

/// The identity of the caller.
#[derive(Serialize, ToSchema)]
#[schema(as = Me)]
pub(crate) struct MeView<'a> {
    /// Identifies the cluster to links; null before it has formed.
    cluster: Option<ClusterTag>,
    /// The node that responded, as `Millrace-Leader` names it.
    node: u64,
    /// The version of jq for new rules: the newest that the cluster can run.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    newest_jq: Option<String>,
    /// The caller's account.
    account: String,
    /// The user identified by the token or certificate; null if no token is required or the token
    /// came from the node's token file. Such callers have full access.
    user: Option<UserView<'a>>,
    /// The key that the token belongs to; absent for a user with a certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    key: Option<KeyView<'a>>,
    /// The identity provider's subject, if the caller is not a user.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    subject: Option<SubjectView<'a>>,
}

/// A caller authenticated by an identity provider.
#[derive(Serialize, ToSchema)]
#[schema(as = Subject)]
pub(crate) struct SubjectView<'a> {
    /// The provider and the subject, as in `github/repo:acme/shop`.
    name: &'a str,
    /// The policies that apply to the subject.
    policies: &'a [Name],
}

/// A key of a user.
#[derive(Serialize, ToSchema)]
#[schema(as = Key)]
pub(crate) struct KeyView<'a> {
    /// The key id, which is also part of its token.
    id: u64,
    /// The access key id for signing requests. Other keys have a token instead.
    #[serde(skip_serializing_if = "Option::is_none")]
    access_key_id: Option<String>,
    #[schema(format = DateTime)]
    created_at: String,
    /// When the key expires; never when absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    expires_at: Option<String>,
    /// The maximum permissions of the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    restriction: Option<&'a PolicyConfig>,
}

/// A new key with its token or signing secret, which are shown only once.
#[derive(Serialize, ToSchema)]
#[schema(as = NewKey)]
pub(crate) struct NewKeyView<'a> {
    #[serde(flatten)]
    key: KeyView<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    secret_access_key: Option<String>,
}

/// Options for a new key.
#[derive(Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct KeyBody {
    /// Lifetime of the key in seconds; unlimited when absent.
    #[schema(minimum = 1, maximum = 3_162_240_000_u64)]
    #[serde(deserialize_with = "millrace_model::whole::optional")]
    lifetime_seconds: Option<u64>,
    /// Restricts the key to actions that both this and the user's policies allow.
    restriction: Option<PolicyConfig>,
    /// Create an access key that signs requests, as AWS and Tencent Cloud SDKs do, instead of a
    /// token.
    access_key: bool,
}

/// The result of an access check.
#[derive(Serialize, ToSchema)]
pub(crate) struct AccessAnswer {
    /// Whether the user's policies allow the action.
    allowed: bool,
}

/// The parameters of a question about rights.
pub(crate) const ACCESS: &[Param] = &[
    param::text("action", "The action, as in `queue:receive`."),
    param::text("resource", "The resource, as in `queue/orders`."),
    param::text(
        "from",
        "The client address to assume, for policies with network conditions.",
    ),
];

impl<'a> KeyView<'a> {
    fn new(key: &'a Key) -> Self {
        Self {
            id: key.id.0,
            access_key_id: key.access_key_id().map(|id| id.to_string()),
            created_at: rfc3339::text(key.created_at),
            expires_at: key.config.expires_at.map(rfc3339::text),
            restriction: key.config.restriction.as_ref(),
        }
    }
}

/// Tells who asks.
pub(crate) async fn me(call: Call) -> Reply {
    let me = call.service().auth().me(call.principal);
    let user = me.user.as_deref();
    let view = MeView {
        cluster: call.service().context().cluster_tag().ok(),
        node: call.service().context().node_number(),
        newest_jq: call.service().catalog().newest_jq(),
        account: me.account.to_string(),
        user: user.map(|user| View::new(&user.name, &user.settings)),
        key: me.key.as_deref().map(KeyView::new),
        subject: me.subject.as_deref().map(|subject| SubjectView {
            name: &subject.name,
            policies: &subject.policies,
        }),
    };
    Ok(ok(&view))
}

/// Tells whether a user may do something.
pub(crate) async fn access(call: Call) -> Reply {
    let query = call.query()?;
    let wanted = |name: &'static str| {
        let missing =
            || ServiceError::problem(name, "invalid_parameter", format!("{name} is required"));
        query.get(name).ok_or_else(missing)
    };
    let action = wanted("action")?;
    let resource = wanted("resource")?;
    let from = query.get("from").map(str::parse).transpose().map_err(|_| {
        ServiceError::problem("from", "invalid_parameter", "from= must be an IP address")
    })?;

    let auth = call.service().auth();
    let allowed = auth.may_user(call.principal, call.param("user"), action, resource, from);
    let allowed = allowed.await?;
    Ok(ok(&AccessAnswer { allowed }))
}

/// Lists the keys of a user.
pub(crate) async fn keys(call: Call) -> Reply {
    let auth = call.service().auth();
    let keys = auth.keys(call.principal, call.param("user")).await?;
    Ok(ok(&single_page(keys.iter().map(|key| KeyView::new(key)))))
}

/// Makes a key, and shows its token for the only time.
pub(crate) async fn add_key(mut call: Call) -> Reply {
    let user = call.name("user")?;
    let body: KeyBody = json::body(&mut call).await?;
    let config = key_config(&call, body)?;
    let auth = call.service().auth();
    let new = auth.add_key(call.principal, user, config).await?;
    let signs = new.key.config.access.is_some();
    let (token, secret_access_key) = match signs {
        true => (None, Some(new.secret)),
        false => (Some(new.secret), None),
    };
    let view = NewKeyView {
        key: KeyView::new(&new.key),
        token,
        secret_access_key,
    };
    Ok(json::response(StatusCode::CREATED, &view))
}

pub(crate) async fn delete_key(call: Call) -> Reply {
    let user: Name = call.name("user")?;
    let key = call.param("key").parse().map(KeyId);
    let key =
        key.map_err(|_| bad_name("key", "the key id must be a number from the list of keys"))?;

    let auth = call.service().auth();
    auth.delete_key(call.principal, user, key).await?;
    Ok(no_content())
}

fn key_config(call: &Call, body: KeyBody) -> Result<KeyConfig, Failure> {
    if let Some(seconds) = body.lifetime_seconds {
        let most = limit::DURATION_SECONDS_MAX;
        ServiceError::check_range("/lifetime_seconds", seconds, 1, most)?;
    }

    let now = call.service().context().clock().now();
    let end = body
        .lifetime_seconds
        .map(|seconds| now.plus_ms(seconds * 1_000));
    Ok(KeyConfig {
        expires_at: end,
        restriction: body.restriction,
        access: { body.access_key }
            .then(|| AccessSalt(call.service().context().entropy().number())),
    })
}
