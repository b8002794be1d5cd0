//! Plugin versions: upload, check, show, list, delete.

use std::collections::BTreeMap;

use bytes::Bytes;
use http::HeaderValue;
use http::header::CONTENT_TYPE;
use millrace_gateway::http::call::Call;
use millrace_gateway::http::query::{Kind, Param};
use millrace_gateway::http::{json, page, rfc3339};
use millrace_gateway::problem::Failure;
use millrace_gateway::response::{BYTES, WASM};
use millrace_model::auth::access::{Action, Resource};
use millrace_model::config::plugin::{Description, PluginDestination, World};
use millrace_model::rollout::deployment::Permissions;
use millrace_model::{Name, PluginVersion, limit};
use millrace_service::{
    CheckedComponent, PermissionReport, VersionInUse, check_version, is_stored,
};
use serde::Serialize;
use serde_json::Value;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::api::reply::{Reply, no_content, ok};

/// The header with the signature of a component.
const SIGNATURE: &str = "plugin-signature";

/// The parameters of a version.
pub(crate) const SHOW: &[Param] = &[Param {
    name: "format",
    kind: Kind::Word(&["json", "wasm"]),
    about: "`wasm` returns the component itself.",
}];

/// A plugin version.
#[derive(Serialize, ToSchema)]
#[schema(as = PluginVersion)]
pub(crate) struct VersionView<'a> {
    /// Name of the plugin, as uploaded.
    name: &'a str,
    /// Version, as uploaded.
    version: &'a str,
    /// The version that the component declares, if it was uploaded under another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    declared_version: Option<&'a str>,
    /// When it was stored; the start of 1970 if it is not.
    #[schema(format = DateTime)]
    uploaded_at: String,
    /// False for a shipped version before its first use.
    is_stored: bool,
    #[serde(flatten)]
    component: ComponentView<'a>,
}

/// A stored plugin version and its permissions.
#[derive(Serialize, ToSchema)]
#[schema(as = StoredPluginVersion)]
pub(crate) struct StoredView<'a> {
    #[serde(flatten)]
    version: VersionView<'a>,
    /// The permissions that the version would have in `present`, with the configuration used there.
    permissions: &'a Permissions,
    /// The most recently deployed subscription that uses a version of this plugin, or the topic
    /// that uses one for admission. Absent if the client may see none, or if this version cannot
    /// replace the one in use.
    #[serde(skip_serializing_if = "Option::is_none")]
    present: Option<PresentView<'a>>,
}

/// A subscription or topic and the plugin version it uses.
#[derive(Serialize, ToSchema)]
#[schema(as = PresentPluginVersion)]
pub(crate) struct PresentView<'a> {
    /// The topic.
    topic: &'a Name,
    /// Name of the subscription; absent if the plugin admits events to the topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    subscription: Option<&'a Name>,
    /// The version in use.
    version: &'a str,
}

/// The metadata of a component.
#[derive(Serialize, ToSchema)]
#[schema(as = Component)]
pub(crate) struct ComponentView<'a> {
    /// `sha256:` and the hex digest of its bytes.
    digest: &'a str,
    /// Size in bytes.
    bytes: u64,
    /// The kind of plugin.
    world: World,
    /// The host interfaces that it imports.
    imports: &'a [String],
    /// A one-sentence description.
    description: &'a str,
    /// JSON Schema 2020-12 of its configuration.
    #[schema(value_type = Value)]
    config_schema: &'a Value,
    /// The destinations it may route to; empty if its configuration determines them.
    destinations: &'a [PluginDestination],
    /// Whether it can migrate the state of another version.
    migrates: bool,
}

/// The metadata of a component that was checked but not stored.
#[derive(Serialize, ToSchema)]
#[schema(as = PluginCheck)]
pub(crate) struct CheckView<'a> {
    /// The name declared by the component.
    name: &'a str,
    /// The version declared by the component.
    version: &'a str,
    #[serde(flatten)]
    component: ComponentView<'a>,
}

/// A plugin with the names of its versions.
#[derive(Serialize, ToSchema)]
#[schema(as = PluginSummary)]
pub(crate) struct SummaryView<'a> {
    /// The name.
    name: &'a Name,
    /// The versions, sorted as strings.
    versions: Vec<&'a str>,
    /// For each version that is not the one which its component declares: the declared one.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(required = false)]
    declared_versions: BTreeMap<&'a str, &'a str>,
}

/// A page of the stored plugins, and the shipped ones.
#[derive(Serialize, ToSchema)]
#[schema(as = PluginSummaryPage)]
pub(crate) struct ListView<'a> {
    /// The plugins that have stored versions.
    #[schema(value_type = Vec<SummaryView<'a>>)]
    items: Vec<Box<RawValue>>,
    /// The value of `after` for the next page; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
    /// The versions that need no upload, except those that the account has replaced. Only the first
    /// page has them.
    shipped: Vec<ShippedView<'a>>,
}

/// A plugin version that is part of the broker.
#[derive(Serialize, ToSchema)]
#[schema(as = ShippedPlugin)]
pub(crate) struct ShippedView<'a> {
    /// Name of the plugin.
    name: &'a str,
    /// The version.
    version: &'a str,
    /// The kind of plugin.
    world: World,
    /// A one-sentence description.
    description: &'a str,
    /// Whether the account has stored it, which its first use does.
    is_stored: bool,
}

/// A plugin with its versions.
#[derive(Serialize, ToSchema)]
#[schema(as = Plugin)]
pub(crate) struct PluginView<'a> {
    /// The name.
    name: &'a Name,
    /// The versions, sorted as strings.
    versions: Vec<VersionView<'a>>,
}

impl<'a> VersionView<'a> {
    fn new(version: &'a PluginVersion) -> Self {
        Self {
            name: version.name.as_str(),
            version: &version.version,
            declared_version: version.declared_version.as_deref(),
            uploaded_at: rfc3339::text(version.uploaded_at),
            is_stored: is_stored(version),
            component: component(&version.digest, version.bytes, &version.description),
        }
    }
}

impl<'a> StoredView<'a> {
    fn new(version: &'a PluginVersion, sheet: &'a PermissionReport) -> Self {
        Self {
            version: VersionView::new(version),
            permissions: &sheet.permissions,
            present: sheet.present.as_ref().map(PresentView::new),
        }
    }
}

impl<'a> PresentView<'a> {
    fn new(present: &'a VersionInUse) -> Self {
        Self {
            topic: &present.topic,
            subscription: present.subscription.as_ref(),
            version: &present.version,
        }
    }
}

fn component<'a>(digest: &'a str, bytes: u64, described: &'a Description) -> ComponentView<'a> {
    ComponentView {
        digest,
        bytes,
        world: described.world,
        imports: &described.imports,
        description: &described.description,
        config_schema: &described.config_schema.0,
        destinations: &described.destinations,
        migrates: described.migrates,
    }
}

pub(crate) async fn list(call: Call) -> Reply {
    let query = call.query()?;
    let catalog = call.service().catalog();
    let plugins = catalog.plugins(call.principal, query.span()).await?;

    let page = page::by_name(
        &plugins.stored,
        query.limit(),
        |plugin| &plugin.name,
        |plugin| SummaryView {
            name: &plugin.name,
            versions: plugin
                .versions
                .iter()
                .map(|stored| stored.version.as_str())
                .collect(),
            declared_versions: plugin
                .versions
                .iter()
                .filter_map(|it| Some((it.version.as_str(), it.declared_version.as_deref()?)))
                .collect(),
        },
    );
    let shipped = plugins.shipped.iter().map(|version| ShippedView {
        name: version.name.as_str(),
        version: &version.version,
        world: version.description.world,
        description: &version.description.description,
        is_stored: is_stored(version),
    });

    Ok(ok(&ListView {
        items: page.items,
        next: page.next,
        shipped: shipped.collect(),
    }))
}

/// Shows a plugin with its versions.
pub(crate) async fn show(call: Call) -> Reply {
    let catalog = call.service().catalog();
    let plugin = catalog.plugin(call.principal, call.name("plugin")?).await?;
    let view = PluginView {
        name: &plugin.name,
        versions: plugin
            .versions
            .iter()
            .map(|version| VersionView::new(version))
            .collect(),
    };
    Ok(ok(&view))
}

/// Shows a version, or gives its component.
pub(crate) async fn show_version(call: Call) -> Reply {
    let query = call.query()?;
    let catalog = call.service().catalog();
    let name = call.name("plugin")?;
    let version = catalog.plugin_version(call.principal, &name, call.param("version"));
    let version = version.await?;

    if query.get("format") != Some("wasm") {
        return Ok(ok(&VersionView::new(&version)));
    }
    let (component, charge) = catalog.component(call.principal, &version).await?;
    let mut response = json::charged(charge, component);
    let wasm = HeaderValue::from_static(WASM);
    response.headers_mut().insert(CONTENT_TYPE, wasm);
    Ok(response)
}

/// Stores a version. The path names it; what the component calls itself is for people.
pub(crate) async fn put_version(mut call: Call) -> Reply {
    let name = call.name_other_than("plugin", "check")?;
    // Before a component is read, and before the broker tells which ones it takes.
    let plugin = Resource::Plugin(name.as_str());
    let auth = call.service().auth();
    auth.authorize(call.principal, Action::Put, plugin).await?;
    check_version(call.param("version"))?;
    let component = upload(&mut call).await?;
    check_signature(&call, &component).await?;
    let catalog = call.service().catalog();
    let put = catalog.put_plugin(call.principal, name, call.param("version"), component);
    let put = put.await?;
    let sheet = catalog.permission_report(call.principal, &put.thing).await;
    let status = json::put_status(put.is_new);
    Ok(json::response(status, &StoredView::new(&put.thing, &sheet)))
}

/// If `plugin_keys` is configured, refuses a component that none of these keys has signed.
async fn check_signature(call: &Call, component: &Bytes) -> Result<(), Failure> {
    let Some(keys) = call.gateway.config().plugin_keys.clone() else {
        return Ok(());
    };

    let plugin = format!("{}@{}", call.param("plugin"), call.param("version"));
    let signature = call.head.headers.get(SIGNATURE);
    let signature = signature.and_then(|header| header.to_str().ok());
    let signature = signature.unwrap_or_default().to_owned();
    let component = component.clone();

    // Large components take some tenths of a second.
    let checked =
        tokio::task::spawn_blocking(move || keys.have_signed(&plugin, &component, &signature));
    if checked.await.unwrap_or(false) {
        return Ok(());
    }

    let detail = "the plugin is not signed with a key in `plugin_keys`, which this broker \
                  requires";
    Err(Failure::new("untrusted_plugin", detail).at(SIGNATURE))
}

/// Says what a component is, and stores nothing.
pub(crate) async fn check(mut call: Call) -> Reply {
    let any = Resource::Plugin("");
    let auth = call.service().auth();
    auth.authorize(call.principal, Action::Check, any).await?;
    let component = upload(&mut call).await?;
    let catalog = call.service().catalog();
    let checked = catalog.check_plugin_component(call.principal, component);
    let CheckedComponent { inspection, bytes } = checked.await?;
    let view = CheckView {
        name: &inspection.name,
        version: &inspection.version,
        component: self::component(&inspection.digest, bytes, &inspection.description),
    };
    Ok(ok(&view))
}

/// Deletes a version that no subscription uses.
pub(crate) async fn delete(call: Call) -> Reply {
    let name = call.name("plugin")?;
    let catalog = call.service().catalog();
    let deleted = catalog.delete_plugin(call.principal, name, call.param("version"));
    deleted.await?;
    Ok(no_content())
}

async fn upload(call: &mut Call) -> Result<Bytes, Failure> {
    if !call.has_media_type(&[WASM, BYTES]) {
        return Err(Failure::new(
            "unsupported_media_type",
            "the body must be a WebAssembly component: send it with Content-Type: application/wasm",
        ));
    }
    let account = call.service().auth().home(call.principal);
    call.permit = call.service().context().admit_component(account)?;
    call.read_body(limit::COMPONENT_BYTES_MAX, "component_too_large")
        .await
}
