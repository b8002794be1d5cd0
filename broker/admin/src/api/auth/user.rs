//! `/v1/users`, `/v1/teams`, the keys of users, and `/v1/me`.

use http::StatusCode;
use millrace_gateway::http::call::{Call, bad_name};
use millrace_gateway::http::page::Page;
use millrace_gateway::http::query::{self, Param};
use millrace_gateway::http::{json, rfc3339};
use millrace_gateway::problem::Failure;
use millrace_gateway::response::Response;
use millrace_model::access::PolicyConfig;
use millrace_model::catalog::{Team, User};
use millrace_model::id::KeyId;
use millrace_model::user::{AccessSalt, Key, KeyConfig, TeamConfig, UserConfig};
use millrace_model::{Name, limit};
use millrace_service::ServiceError;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::api::catalog::resource::Endpoint;
use crate::api::catalog::view::{Kind, View};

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

/// Who asks.
#[derive(Serialize, ToSchema)]
#[schema(as = Me)]
pub(crate) struct MeView<'a> {
    /// The account that the one who asks comes from.
    account: String,
    /// The user whose token or certificate the request has; null for whoever needs none, or has one
    /// of the node's own file: that may do everything.
    user: Option<UserView<'a>>,
    /// The key that the token belongs to; absent for a user with a certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    key: Option<KeyView<'a>>,
    /// Whom an identity provider knows, if it is no user.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    subject: Option<SubjectView<'a>>,
}

/// Somebody whom an identity provider knows.
#[derive(Serialize, ToSchema)]
#[schema(as = Subject)]
pub(crate) struct SubjectView<'a> {
    /// The provider and what it calls this one, as in `github/repo:acme/shop`.
    name: &'a str,
    /// The policies that say what this one may do.
    policies: &'a [Name],
}

/// A key of a user.
#[derive(Serialize, ToSchema)]
#[schema(as = Key)]
pub(crate) struct KeyView<'a> {
    /// The number of the key, which its token has too.
    id: u64,
    /// The name under which the key signs requests. Other keys have a token instead.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    access_key_id: Option<String>,
    #[schema(format = DateTime)]
    created_at: String,
    /// When the key ends; never when absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, format = DateTime)]
    expires_at: Option<String>,
    /// What the key is good for at most.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    restriction: Option<&'a PolicyConfig>,
}

/// A new key with its token, or with the secret that signs requests. No later answer shows them.
#[derive(Serialize, ToSchema)]
#[schema(as = NewKey)]
pub(crate) struct NewKeyView<'a> {
    #[serde(flatten)]
    key: KeyView<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    token: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    secret_access_key: Option<String>,
}

/// What a key is made with.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
#[derive(Default)]
pub(crate) struct KeyBody {
    /// How long the key is good, in seconds; without end when absent.
    #[schema(minimum = 1, maximum = 3_162_240_000_u64)]
    #[serde(deserialize_with = "millrace_model::whole::optional")]
    lifetime_seconds: Option<u64>,
    /// Takes away from what the user may do: the key is good for what both allow.
    restriction: Option<PolicyConfig>,
    /// Makes a key that signs requests, as SDKs of AWS and Tencent Cloud do, in place of a token.
    access_key: bool,
}

/// Whether a user may do something.
#[derive(Serialize, ToSchema)]
pub(crate) struct AccessAnswer {
    /// Whether the policies of the user allow that.
    allowed: bool,
}

/// The parameters of a question about rights.
pub(crate) const ACCESS: &[Param] = &[
    Param {
        name: "action",
        kind: query::Kind::Text,
        about: "The action, as in `queue:receive`.",
    },
    Param {
        name: "resource",
        kind: query::Kind::Text,
        about: "The thing, as in `queue/orders`.",
    },
    Param {
        name: "from",
        kind: query::Kind::Text,
        about: "The address that the request would come from: some policies name networks.",
    },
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
pub(crate) async fn me(call: Call) -> Result<Response, Failure> {
    call.query()?;
    let me = call.service().auth().me(call.principal);
    let user = me.user.as_deref();
    let view = MeView {
        account: me.account.to_string(),
        user: user.map(|user| View::new(&user.name, &user.settings)),
        key: me.key.as_deref().map(KeyView::new),
        subject: me.subject.as_deref().map(|subject| SubjectView {
            name: &subject.name,
            policies: &subject.policies,
        }),
    };
    Ok(json::answer(StatusCode::OK, &view))
}

/// Tells whether a user may do something.
pub(crate) async fn access(call: Call) -> Result<Response, Failure> {
    let query = call.query()?;
    let wanted = |name: &'static str| {
        let missing = || ServiceError::problem(name, "invalid_parameter", format!("give {name}="));
        query.get(name).ok_or_else(missing)
    };
    let deed = (wanted("action")?, wanted("resource")?);
    let from = query.get("from").map(str::parse).transpose().map_err(|_| {
        ServiceError::problem("from", "invalid_parameter", "from= must be an IP address")
    })?;
    let service = call.service();
    let allowed = service
        .auth()
        .may_user(call.principal, call.param("user"), deed, from);
    let allowed = allowed.await?;
    Ok(json::answer(StatusCode::OK, &AccessAnswer { allowed }))
}

/// Lists the keys of a user.
pub(crate) async fn keys(call: Call) -> Result<Response, Failure> {
    call.query()?;
    let keys = call
        .service()
        .auth()
        .keys(call.principal, call.param("user"))
        .await?;
    let items = keys.iter().map(|key| KeyView::new(key)).collect();
    Ok(json::answer(StatusCode::OK, &Page { items, next: None }))
}

/// Makes a key, and shows its token for the only time.
pub(crate) async fn add_key(mut call: Call) -> Result<Response, Failure> {
    call.query()?;
    let user = call.name("user")?;
    let body: KeyBody = json::body(&mut call).await?;
    let config = key_config(&call, body)?;
    let new = call
        .service()
        .auth()
        .add_key(call.principal, user, config)
        .await?;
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
    Ok(json::answer(StatusCode::CREATED, &view))
}

/// Deletes a key.
pub(crate) async fn delete_key(call: Call) -> Result<Response, Failure> {
    call.query()?;
    let key = call.param("key").parse().map(KeyId);
    let key = key.map_err(|_| bad_name("key", "a key is a whole number, as lists of keys show it"));
    let (user, key): (Name, KeyId) = (call.name("user")?, key?);
    call.service()
        .auth()
        .delete_key(call.principal, user, key)
        .await?;
    Ok(json::empty(StatusCode::NO_CONTENT))
}

fn key_config(call: &Call, body: KeyBody) -> Result<KeyConfig, Failure> {
    if let Some(seconds) = body.lifetime_seconds {
        let most = limit::DURATION_SECONDS_MAX;
        ServiceError::check_range("/lifetime_seconds", seconds, 1, most)?;
    }
    let now = call.service().context().clock().now();
    let end = body.lifetime_seconds.map(|it| now.plus_ms(it * 1_000));
    Ok(KeyConfig {
        expires_at: end,
        restriction: body.restriction,
        access: { body.access_key }
            .then(|| AccessSalt(call.service().context().entropy().number())),
    })
}
