//! Lists, checks, stores and deletes plugin versions.

use std::sync::Arc;

use bytes::Bytes;
use millrace_model::catalog::{Catalog, SharedMap};
use millrace_model::config::plugin::is_version;
use millrace_model::document::JsonDocument;
use millrace_model::log::command::CatalogCommand;
use millrace_model::router::{Inspection, InvalidComponent};
use millrace_model::{
    Command, Feature, GroupId, Name, Outcome, PluginVersion, Problem, Proposal, Query, limit,
};

use crate::auth::access::{Action, Resource};
use crate::catalog::jq;
use crate::limits::memory::MemoryReservation;
use crate::{CatalogApi, Principal, Put, ServiceError, Span, schema};

/// A plugin with its versions, in order of their text.
#[derive(Clone, Debug)]
pub struct PluginVersions {
    /// The name of the plugin.
    pub name: Name,
    /// The stored or shipped versions.
    pub versions: Vec<Arc<PluginVersion>>,
}

/// A page of the list of plugins.
#[derive(Debug)]
pub struct PluginList {
    /// The stored plugins by name, one more than [`Span::limit`] if the list continues.
    pub stored: Vec<PluginVersions>,
    /// On the first page, the shipped versions that the account has not replaced. See
    /// [`crate::is_stored`].
    pub shipped: Vec<Arc<PluginVersion>>,
}

/// The description of a component that was checked without being stored.
#[derive(Debug)]
pub struct CheckedComponent {
    /// The component's digest, and its description of itself.
    pub inspection: Inspection,
    /// The size of the component, in bytes.
    pub bytes: u64,
}

impl CatalogApi<'_> {
    /// Lists the stored and the shipped plugins.
    ///
    /// # Errors
    /// An availability error.
    pub async fn plugins(
        self,
        principal: Principal,
        span: Span<'_>,
    ) -> Result<PluginList, ServiceError> {
        let visible = self
            .auth()
            .authorize_span(principal, Action::List, Resource::Plugin(span.prefix), span)
            .await?;
        let catalog = self.context.fresh().await?;

        let mut plugins = SharedMap::<Name, PluginVersions>::new();
        for version in catalog.plugins.values() {
            let name = &version.name;
            let plugin = plugins.entry(name.clone());
            let plugin = plugin.or_insert_with(|| PluginVersions {
                name: name.clone(),
                versions: Vec::new(),
            });
            plugin.versions.push(Arc::clone(version));
        }

        let mut shipped = self.usable_shipped(&catalog);
        shipped.retain(|shipped| {
            let name = shipped.name.as_str();
            span.after.is_empty() && name.starts_with(span.prefix) && visible.shows(name)
        });
        Ok(PluginList {
            stored: visible.page(&plugins, span, |_| true),
            shipped,
        })
    }

    /// Returns the version of jq for new rules. It needs no permission, and no quorum.
    #[must_use]
    pub fn newest_jq(self) -> Option<String> {
        let shipped = self.usable_shipped(&self.context.log().catalog());
        let newest = shipped
            .iter()
            .rfind(|version| version.name.as_str() == jq::NAME);
        newest.map(|newest| newest.version.clone())
    }

    /// Returns the shipped versions that this cluster can run, oldest first within each plugin.
    fn usable_shipped(self, catalog: &Catalog) -> Vec<Arc<PluginVersion>> {
        let shipped = self.context.shipped().iter().map(|plugin| &plugin.version);
        shipped
            .filter(|shipped| catalog.has(Feature::Lookups) || !shipped.description.has_lookups())
            .filter_map(|shipped| {
                // A stored version with another digest has replaced the shipped one.
                let used = catalog
                    .plugin(&shipped.name, &shipped.version)
                    .unwrap_or(shipped);
                (used.digest == shipped.digest).then(|| Arc::clone(used))
            })
            .collect()
    }

    /// Returns a plugin with its stored versions, or with the shipped ones if it has none.
    ///
    /// # Errors
    /// `plugin_not_found`, or an availability error.
    pub async fn plugin(
        self,
        principal: Principal,
        name: Name,
    ) -> Result<PluginVersions, ServiceError> {
        self.auth()
            .authorize(principal, Action::Get, Resource::Plugin(name.as_str()))
            .await?;
        let catalog = self.context.fresh().await?;

        let from = catalog.plugins.range((name.clone(), String::new())..);
        let stored = from.take_while(|((other, _), _)| *other == name);
        let mut versions: Vec<_> = stored.map(|(_, version)| Arc::clone(version)).collect();
        if versions.is_empty() {
            let shipped = self.context.shipped().iter().map(|plugin| &plugin.version);
            versions.extend(shipped.filter(|version| version.name == name).cloned());
        }
        if versions.is_empty() {
            return Err(self.context.plugin_not_found(&name, name.to_string()));
        }
        Ok(PluginVersions { name, versions })
    }

    /// Returns a stored or shipped version.
    ///
    /// # Errors
    /// `plugin_not_found`, `invalid_version`, or an availability error.
    pub async fn plugin_version(
        self,
        principal: Principal,
        name: &Name,
        version: &str,
    ) -> Result<Arc<PluginVersion>, ServiceError> {
        self.auth()
            .authorize(principal, Action::Get, Resource::Plugin(name.as_str()))
            .await?;
        check_version(version)?;
        let catalog = self.context.fresh().await?;
        self.context.plugin(&catalog, name, version)
    }

    /// Returns the bytes of a version's component, with the memory reserved for the response.
    ///
    /// # Errors
    /// `plugin_not_found`, `overloaded`, or an availability error.
    pub async fn component(
        self,
        principal: Principal,
        version: &PluginVersion,
    ) -> Result<(Vec<u8>, MemoryReservation), ServiceError> {
        let plugin = Resource::Plugin(version.name.as_str());
        self.auth()
            .authorize(principal, Action::Get, plugin)
            .await?;

        let bytes = usize::try_from(version.bytes).unwrap_or(usize::MAX);
        let reservation = self.context.charge(bytes).await?;

        let mut shipped = self.context.shipped().iter();
        if let Some(shipped) = shipped.find(|plugin| plugin.version.digest == version.digest) {
            return Ok((shipped.component.to_vec(), reservation));
        }
        let query = Query::Component(version.digest.clone());
        let component = self.context.read(GroupId::CATALOG, query);
        Ok((component.await??, reservation))
    }

    /// Stores a version under this name, regardless of the name in the component's description.
    ///
    /// # Errors
    /// `invalid_version`, `invalid_component`, `already_exists`, or an availability error.
    pub async fn put_plugin(
        self,
        principal: Principal,
        name: Name,
        version: &str,
        component: Bytes,
    ) -> Result<Put<PluginVersion>, ServiceError> {
        self.auth()
            .authorize(principal, Action::Put, Resource::Plugin(name.as_str()))
            .await?;
        check_version(version)?;

        let bytes = component.len() as u64;
        let inspection = self.inspect(component.clone()).await?;
        let is_recorded = self.context.format().has(Feature::DeclaredVersions);
        let declared_version = Some(inspection.version).filter(|it| is_recorded && it != version);
        let version = PluginVersion {
            name,
            version: version.to_owned(),
            digest: inspection.digest,
            bytes,
            uploaded_at: self.context.clock().now(),
            description: inspection.description,
            declared_version,
        };

        let rest = self.put_parts(&version.digest, component).await?;
        let command = CatalogCommand::PutPlugin { version };
        self.auth().put_with(principal, command, vec![rest]).await
    }

    /// Commits all parts of a component or lookup but the last, and returns that one. It is
    /// committed together with the version.
    pub(super) async fn put_parts(
        self,
        digest: &str,
        mut component: Bytes,
    ) -> Result<Bytes, ServiceError> {
        let mut offset = 0;
        while component.len() > limit::COMPONENT_PART_BYTES {
            let part = component.split_to(limit::COMPONENT_PART_BYTES);
            let command = CatalogCommand::PutPart {
                digest: digest.to_owned(),
                offset,
            };
            offset += part.len() as u64;

            let proposal = Proposal {
                command: Command::from(command),
                payloads: vec![part],
            };
            let read = |outcome| matches!(outcome, Outcome::Adopted(_)).then_some(());
            self.context
                .commit_any(GroupId::CATALOG, proposal, read)
                .await??;
        }
        Ok(component)
    }

    /// Compiles and describes a component without storing it.
    ///
    /// # Errors
    /// `invalid_component`, or an availability error.
    pub async fn check_plugin_component(
        self,
        principal: Principal,
        component: Bytes,
    ) -> Result<CheckedComponent, ServiceError> {
        self.auth()
            .authorize(principal, Action::Check, Resource::Plugin(""))
            .await?;
        let bytes = component.len() as u64;
        let inspection = self.inspect(component).await?;
        Ok(CheckedComponent { inspection, bytes })
    }

    /// Deletes a version that no subscription uses.
    ///
    /// # Errors
    /// `plugin_not_found`, `invalid_version`, `in_use`, or an availability error.
    pub async fn delete_plugin(
        self,
        principal: Principal,
        name: Name,
        version: &str,
    ) -> Result<(), ServiceError> {
        self.auth()
            .authorize(principal, Action::Delete, Resource::Plugin(name.as_str()))
            .await?;
        check_version(version)?;
        let version = version.to_owned();
        self.auth()
            .delete(principal, CatalogCommand::DeletePlugin { name, version })
            .await
    }

    /// Validates a configuration against the schema of a plugin version.
    pub(crate) async fn config_problems(
        self,
        version: &Arc<PluginVersion>,
        config: &JsonDocument,
    ) -> Result<Vec<Problem>, ServiceError> {
        let account = self.context.account();
        let config = config.0.clone();
        schema::config_problems(account, Arc::clone(version), config).await
    }

    async fn inspect(self, component: Bytes) -> Result<Inspection, ServiceError> {
        let account = self.context.account();
        let inspection = self.context.router().inspect(account, component).await?;
        let config_schema = inspection.description.config_schema.0.clone();
        let format = self.context.format();
        match schema::problem(account, config_schema, format).await? {
            None => Ok(inspection),
            Some(problem) => {
                let detail = problem.detail;
                let detail = format!("the config_schema of the component cannot be used: {detail}");
                Err(InvalidComponent::Invalid(detail).into())
            }
        }
    }
}

/// Checks the syntax of a plugin version. Call it before the component is read.
///
/// # Errors
/// `invalid_version`.
pub fn check_version(version: &str) -> Result<(), ServiceError> {
    if is_version(version) {
        return Ok(());
    }
    let detail = "a version must be 1 to 64 letters, digits, '.', '_', '+' or '-'";
    Err(ServiceError::problem("version", "invalid_version", detail))
}
