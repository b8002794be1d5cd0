//! Lookups: upload, show, list, download, delete.

use http::HeaderValue;
use http::header::CONTENT_TYPE;
use millrace_gateway::http::call::Call;
use millrace_gateway::http::query::{Kind, Param};
use millrace_gateway::http::{json, page, rfc3339};
use millrace_gateway::problem::Failure;
use millrace_gateway::response::{BYTES, JSON_LINES};
use millrace_model::catalog::PinRole;
use millrace_model::{Name, limit};
use millrace_service::{LookupStatus, LookupUpload, LookupUser, LookupVersionStatus, Seal};
use percent_encoding::percent_decode;
use serde::Serialize;
use utoipa::ToSchema;

use crate::api::reply::{Reply, no_content, ok};

const KEY_HEADER: &str = "millrace-key-column";

/// The parameters of a version.
pub(crate) const SHOW: &[Param] = &[Param {
    name: "format",
    kind: Kind::Word(&["json", "rows"]),
    about: "`rows` returns the rows of a table as JSON lines.",
}];

/// The parameters of an upload.
pub(crate) const PUT: &[Param] = &[Param {
    name: "secret",
    kind: Kind::Flag,
    about: "Seals the values, which plugins can then use only through `hmac`.",
}];

/// A lookup with its versions and its users.
#[derive(Serialize, ToSchema)]
#[schema(as = Lookup)]
pub(crate) struct LookupView<'a> {
    /// The name.
    name: &'a Name,
    /// Whether its values are secret keys.
    is_secret: bool,
    /// The version for a new stage: the newest that is in force, or else the newest upload.
    default_version: &'a str,
    /// The versions that its users had before their current ones, and that a rollback would need.
    previous_versions: &'a [String],
    /// The versions, the newest upload first.
    versions: Vec<LookupVersionView<'a>>,
    /// The subscriptions and admissions that pin it, as far as the client may see them. A list has
    /// at most 20 for each lookup.
    users: Vec<LookupUserView<'a>>,
    /// The number of further users.
    hidden_users: u64,
    /// The bytes of all lookups of the account. Lists omit it.
    #[serde(skip_serializing_if = "Option::is_none")]
    account_bytes: Option<u64>,
    /// Their limit. Lists omit it.
    #[serde(skip_serializing_if = "Option::is_none")]
    account_bytes_max: Option<u64>,
}

/// An immutable version of a lookup.
#[derive(Serialize, ToSchema)]
#[schema(as = LookupVersion)]
pub(crate) struct LookupVersionView<'a> {
    /// The name of the lookup.
    name: &'a Name,
    /// The version, as uploaded.
    version: &'a str,
    /// Whether its values are secret keys.
    is_secret: bool,
    /// `sha256:` and the hex digest of the stored table; absent for a secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    digest: Option<&'a str>,
    /// Its size in the memory of a node.
    bytes: u64,
    /// The number of rows.
    rows: u64,
    /// When it was first uploaded.
    #[schema(format = DateTime)]
    uploaded_at: String,
    /// Whether a stage pins it, so that it cannot be deleted.
    is_pinned: bool,
    /// False for a secret that this node cannot unseal.
    is_readable: bool,
}

/// A subscription or an admission that pins a version of a lookup.
#[derive(Serialize, ToSchema)]
#[schema(as = LookupUser)]
pub(crate) struct LookupUserView<'a> {
    /// The topic.
    topic: &'a Name,
    /// The subscription; absent for the topic's admission.
    #[serde(skip_serializing_if = "Option::is_none")]
    subscription: Option<&'a Name>,
    /// The link that owns the subscription.
    #[serde(skip_serializing_if = "Option::is_none")]
    link: Option<&'a Name>,
    /// The pinned version.
    version: &'a str,
    /// Why it is pinned.
    role: PinRole,
}

impl<'a> LookupView<'a> {
    fn new(lookup: &'a LookupStatus) -> Self {
        let versions = Vec::from_iter(lookup.versions.iter().map(LookupVersionView::new));
        Self {
            name: &lookup.name,
            is_secret: versions.iter().any(|version| version.is_secret),
            default_version: &lookup.default_version,
            previous_versions: &lookup.previous_versions,
            versions,
            users: lookup.users.iter().map(LookupUserView::new).collect(),
            hidden_users: lookup.hidden_users,
            account_bytes: None,
            account_bytes_max: None,
        }
    }
}

impl<'a> LookupVersionView<'a> {
    fn new(status: &'a LookupVersionStatus) -> Self {
        let stored = &*status.stored;
        let is_secret = stored.is_secret();
        Self {
            name: &stored.name,
            version: &stored.version,
            is_secret,
            digest: (!is_secret).then_some(&stored.digest),
            bytes: stored.bytes,
            rows: stored.rows,
            uploaded_at: rfc3339::text(stored.uploaded_at),
            is_pinned: status.is_pinned,
            is_readable: status.is_readable,
        }
    }
}

impl<'a> LookupUserView<'a> {
    fn new(user: &'a LookupUser) -> Self {
        Self {
            topic: &user.topic,
            subscription: user.subscription.as_ref(),
            link: user.link.as_ref(),
            version: &user.version,
            role: user.role,
        }
    }
}

pub(crate) async fn list(call: Call) -> Reply {
    let query = call.query()?;
    let catalog = call.service().catalog();
    let lookups = catalog.lookups(call.principal, query.span()).await?;

    Ok(ok(&page::by_name(
        &lookups,
        query.limit(),
        |lookup| &lookup.name,
        LookupView::new,
    )))
}

pub(crate) async fn show(call: Call) -> Reply {
    let name = call.name("lookup")?;
    let catalog = call.service().catalog();
    let lookup = catalog.lookup(call.principal, &name).await?;
    let usage = catalog.lookup_usage();
    Ok(ok(&LookupView {
        account_bytes: Some(usage.bytes),
        account_bytes_max: Some(usage.bytes_max),
        ..LookupView::new(&lookup)
    }))
}

pub(crate) async fn show_shape(call: Call) -> Reply {
    let name = call.name("lookup")?;
    let catalog = call.service().catalog();
    let shape = catalog.lookup_shape(call.principal, &name, call.param("version"));
    Ok(ok(&shape.await?))
}

/// Shows a version, or returns its rows.
pub(crate) async fn show_version(call: Call) -> Reply {
    let query = call.query()?;
    let name = call.name("lookup")?;
    let version = call.param("version");
    let catalog = call.service().catalog();

    if query.get("format") != Some("rows") {
        let status = catalog.lookup_version(call.principal, &name, version);
        return Ok(ok(&LookupVersionView::new(&status.await?)));
    }

    let (lines, charge) = catalog.lookup_rows(call.principal, &name, version).await?;
    let mut response = json::charged(charge, lines);
    let media_type = HeaderValue::from_static(JSON_LINES);
    response.headers_mut().insert(CONTENT_TYPE, media_type);
    Ok(response)
}

pub(crate) async fn put_version(mut call: Call) -> Reply {
    let is_secret = call.query()?.flag("secret");
    let name = call.name("lookup")?;
    let version = call.param("version").to_owned();
    call.service()
        .catalog()
        .check_lookup_upload(call.principal, &name, &version, is_secret)
        .await?;
    check_media_type(&call)?;
    let key = key_name(&call)?;

    let account = call.service().auth().home(call.principal);
    call.permit = call.service().context().admit_component(account)?;
    let bytes_max = if is_secret {
        limit::SECRET_LOOKUP_BYTES_MAX
    } else {
        limit::LOOKUP_BYTES_MAX
    };
    let lines = call.read_body(bytes_max, "lookup_too_large").await?;

    let upload = LookupUpload {
        name,
        version,
        key,
        lines,
        seal: is_secret.then_some(millrace_trust::seal as Seal),
    };
    let catalog = call.service().catalog();
    let (status, is_new) = catalog.put_lookup(call.principal, upload).await?;
    let view = LookupVersionView::new(&status);
    Ok(json::response(json::put_status(is_new), &view))
}

pub(crate) async fn delete(call: Call) -> Reply {
    let name = call.name("lookup")?;
    call.service()
        .catalog()
        .delete_lookup(call.principal, name, call.param("version"))
        .await?;
    Ok(no_content())
}

/// Reads the name of the key's column. It is a header, which earlier releases ignore.
fn key_name(call: &Call) -> Result<Option<String>, Failure> {
    let Some(encoded) = call.head.headers.get(KEY_HEADER) else {
        return Ok(None);
    };
    match percent_decode(encoded.as_bytes()).decode_utf8() {
        Ok(name) if name.len() <= limit::LOOKUP_KEY_BYTES_MAX => Ok(Some(name.into_owned())),
        _ => {
            let detail = "must be at most 256 bytes of percent-encoded UTF-8";
            Err(Failure::new("invalid_header", detail).at(KEY_HEADER))
        }
    }
}

fn check_media_type(call: &Call) -> Result<(), Failure> {
    if call.has_media_type(&[JSON_LINES, BYTES]) {
        return Ok(());
    }
    let detail = format!(
        "the body must be JSON lines of {{\"key\", \"value\"}}: send it with Content-Type: \
         {JSON_LINES}, or let `millrace lookup push` convert a CSV file"
    );
    Err(Failure::new("unsupported_media_type", detail))
}
