//! Lists, shows, downloads and deletes lookups.

pub(crate) mod pins;
pub(crate) mod upload;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use millrace_lane::Lane;
use millrace_model::catalog::{LookupUsage, LookupUse, PinRole, SharedMap};
use millrace_model::config::lookup::{LookupTable, LookupVersion, TableShape, find_sealing_key};
use millrace_model::log::command::CatalogCommand;
use millrace_model::{Catalog, GroupId, Name, Query, Refusal, limit};

use crate::auth::access::{Action, Resource};
use crate::catalog::plugins::check_version;
use crate::limits::memory::MemoryReservation;
use crate::{CatalogApi, Principal, ServiceError, Span};

/// Most users of each lookup in a list.
const LISTED_USERS_MAX: usize = 20;

/// Converts between JSON lines and tables, which takes up to seconds.
static LANE: LazyLock<Lane> = LazyLock::new(Lane::default);

/// A lookup with its versions and its users.
#[derive(Debug)]
pub struct LookupStatus {
    /// Its name.
    pub name: Name,
    /// Its versions, the newest upload first. There is at least one.
    pub versions: Vec<LookupVersionStatus>,
    /// The version that a new stage should pin.
    pub default_version: String,
    /// The stored versions that were in force before the current ones.
    pub previous_versions: Vec<String>,
    /// The users that the caller may see.
    pub users: Vec<LookupUser>,
    /// The number of further users.
    pub hidden_users: u64,
}

/// A version of a lookup.
#[derive(Debug)]
pub struct LookupVersionStatus {
    /// The version, as the catalog has it.
    pub stored: Arc<LookupVersion>,
    /// Whether a stage pins it.
    pub is_pinned: bool,
    /// False for a secret that this node cannot unseal.
    pub is_readable: bool,
}

/// A subscription or an admission that pins a version.
#[derive(Debug)]
pub struct LookupUser {
    /// The topic.
    pub topic: Name,
    /// The subscription; `None` for the topic's admission.
    pub subscription: Option<Name>,
    /// The link that owns the subscription.
    pub link: Option<Name>,
    /// The pinned version.
    pub version: String,
    /// Why it is pinned.
    pub role: PinRole,
}

impl CatalogApi<'_> {
    /// Lists the lookups by name, one more than [`Span::limit`] if the list continues.
    ///
    /// # Errors
    /// `forbidden`, or an availability error.
    pub async fn lookups(
        self,
        principal: Principal,
        span: Span<'_>,
    ) -> Result<Vec<LookupStatus>, ServiceError> {
        let visible = self
            .auth()
            .authorize_span(principal, Action::List, Resource::Lookup(span.prefix), span)
            .await?;
        let catalog = self.context.fresh().await?;

        let names = catalog.lookups.keys().map(|(name, _)| name);
        let by_name = SharedMap::<Name, &Name>::from_iter(names.map(|name| (name.clone(), name)));
        let uses = catalog.lookup_uses();
        let page = visible.page(&by_name, span, |_| true);
        let statuses = page.into_iter().filter_map(|name| {
            self.lookup_status(principal, &catalog, name, &uses, LISTED_USERS_MAX)
        });
        Ok(statuses.collect())
    }

    /// Returns a lookup with its versions and its users.
    ///
    /// # Errors
    /// `lookup_not_found`, `forbidden`, or an availability error.
    pub async fn lookup(
        self,
        principal: Principal,
        name: &Name,
    ) -> Result<LookupStatus, ServiceError> {
        self.auth()
            .authorize(principal, Action::Get, Resource::Lookup(name.as_str()))
            .await?;
        let catalog = self.context.fresh().await?;

        let uses = catalog.lookup_uses();
        self.lookup_status(principal, &catalog, name, &uses, limit::LOOKUP_USERS_MAX)
            .ok_or_else(|| Refusal::LookupNotFound(name.to_string()).into())
    }

    /// Returns one version, without its rows.
    ///
    /// # Errors
    /// `lookup_not_found`, `invalid_version`, `forbidden`, or an availability error.
    pub async fn lookup_version(
        self,
        principal: Principal,
        name: &Name,
        version: &str,
    ) -> Result<LookupVersionStatus, ServiceError> {
        let stored = self.find_lookup(principal, Action::Get, name, version);
        Ok(self.version_status(stored.await?))
    }

    /// Returns the rows of a table as JSON lines, with the memory reserved for the response.
    ///
    /// # Errors
    /// As [`Self::lookup_version`]; `forbidden` for a secret lookup, or `overloaded`.
    pub async fn lookup_rows(
        self,
        principal: Principal,
        name: &Name,
        version: &str,
    ) -> Result<(Vec<u8>, MemoryReservation), ServiceError> {
        let stored = self.find_table(principal, name, version).await?;

        // A line is 10 bytes longer than its stored row, and the upload had at most the limit.
        let lines_bytes = (stored.bytes + 10 * stored.rows).min(limit::LOOKUP_BYTES_MAX as u64);
        let reservation = self.context.charge(lines_bytes as usize).await?;
        let lines = self.read_table(&stored, LookupTable::to_lines).await?;
        Ok((lines, reservation))
    }

    /// Describes the key and the columns of a table, with its first row.
    ///
    /// # Errors
    /// As [`Self::lookup_rows`].
    pub async fn lookup_shape(
        self,
        principal: Principal,
        name: &Name,
        version: &str,
    ) -> Result<TableShape, ServiceError> {
        let stored = self.find_table(principal, name, version).await?;
        let _reservation = self.context.charge(stored.bytes as usize).await?;
        let key = stored.key.clone();
        self.read_table(&stored, |table| table.shape(key)).await
    }

    /// What the lookups of the caller's account take of its limit.
    #[must_use]
    pub fn lookup_usage(self) -> LookupUsage {
        let catalog = self.context.full_catalog();
        catalog.lookup_usage(self.context.account())
    }

    /// Returns a version whose rows the caller may read.
    async fn find_table(
        self,
        principal: Principal,
        name: &Name,
        version: &str,
    ) -> Result<Arc<LookupVersion>, ServiceError> {
        let stored = self.find_lookup(principal, Action::Use, name, version);
        let stored = stored.await?;
        if stored.is_secret() {
            let detail = format!("lookup {name:?} is secret: nobody may read its values");
            return Err(Refusal::with_code("forbidden", detail).into());
        }
        Ok(stored)
    }

    async fn read_table<T: Send + 'static>(
        self,
        stored: &LookupVersion,
        read: impl FnOnce(&LookupTable) -> T + Send + 'static,
    ) -> Result<T, ServiceError> {
        let query = Query::Component(stored.digest.clone());
        let bytes: Vec<u8> = self.context.read(GroupId::CATALOG, query).await??;

        let open = move || LookupTable::open(bytes.into()).map(|table| read(&table));
        match LANE.run(self.context.account(), open).await {
            Ok(Some(result)) => Ok(result),
            _ => Err(ServiceError::bug("a stored lookup cannot be read")),
        }
    }

    /// Deletes a version that no stage pins.
    ///
    /// # Errors
    /// `lookup_not_found`, `invalid_version`, `in_use`, `forbidden`, or an availability error.
    pub async fn delete_lookup(
        self,
        principal: Principal,
        name: Name,
        version: &str,
    ) -> Result<(), ServiceError> {
        // No version exists below format 6, so this also keeps the command from older nodes.
        self.find_lookup(principal, Action::Delete, &name, version)
            .await?;

        let version = version.to_owned();
        self.auth()
            .delete(principal, CatalogCommand::DeleteLookup { name, version })
            .await
    }

    /// Authorizes `action` on a lookup, and returns one of its versions.
    async fn find_lookup(
        self,
        principal: Principal,
        action: Action,
        name: &Name,
        version: &str,
    ) -> Result<Arc<LookupVersion>, ServiceError> {
        self.auth()
            .authorize(principal, action, Resource::Lookup(name.as_str()))
            .await?;
        check_version(version)?;

        let catalog = self.context.fresh().await?;
        let stored = catalog.lookup(name, version).cloned();
        stored.ok_or_else(|| Refusal::LookupNotFound(format!("{name}@{version}")).into())
    }

    fn version_status(self, stored: Arc<LookupVersion>) -> LookupVersionStatus {
        let full_name = stored.name.full(self.context.account());
        let key = (full_name, stored.version.clone());
        LookupVersionStatus {
            is_pinned: self.context.full_catalog().uses.has_lookup(&key),
            is_readable: self.can_read_lookup(&stored),
            stored,
        }
    }

    /// Whether a version is a table, or a secret that this node can unseal.
    fn can_read_lookup(self, lookup: &LookupVersion) -> bool {
        !lookup.is_secret()
            || find_sealing_key(&lookup.digest, &self.auth().sealing_keys()).is_some()
    }

    /// Describes a lookup, if it exists. `all_uses` is the result of [`Catalog::lookup_uses`].
    fn lookup_status(
        self,
        principal: Principal,
        catalog: &Catalog,
        name: &Name,
        all_uses: &[LookupUse<'_>],
        users_max: usize,
    ) -> Option<LookupStatus> {
        let start = all_uses.partition_point(|usage| usage.lookup < name);
        let end = all_uses.partition_point(|usage| usage.lookup <= name);
        let uses = &all_uses[start..end];

        let mut versions = Vec::from_iter(catalog.lookup_versions(name).cloned());
        versions.sort_by_key(|version| Reverse(version.uploaded_at));

        // The newest upload may be one that a guard has stopped, or that was rolled back.
        let is_in_force = |version: &&Arc<LookupVersion>| {
            uses.iter()
                .any(|usage| usage.role == PinRole::Current && usage.version == version.version)
        };
        let default = versions.iter().find(is_in_force).or(versions.first())?;
        let default_version = default.version.clone();

        let current = uses.iter().filter(|usage| usage.role == PinRole::Current);
        let mut previous =
            BTreeSet::from_iter(current.flat_map(|usage| catalog.previous_pins(usage)));
        previous.retain(|version| catalog.lookup(name, version).is_some());

        let visible = uses
            .iter()
            .filter(|usage| self.auth().may_get(principal, user_resource(usage)));
        let users = Vec::from_iter(visible.take(users_max).map(LookupUser::from));
        Some(LookupStatus {
            name: name.clone(),
            versions: versions
                .into_iter()
                .map(|stored| self.version_status(stored))
                .collect(),
            default_version,
            previous_versions: previous.into_iter().map(str::to_owned).collect(),
            hidden_users: (uses.len() - users.len()) as u64,
            users,
        })
    }
}

/// The resource that a caller must be allowed to `get`, to learn of this use.
fn user_resource<'c>(usage: &LookupUse<'c>) -> Resource<'c> {
    let topic = usage.topic.as_str();
    match (usage.link, usage.subscription) {
        (Some(link), _) => Resource::Link(link.as_str()),
        (None, Some(subscription)) => Resource::Subscription(topic, subscription.as_str()),
        (None, None) => Resource::Topic(topic),
    }
}

impl From<&LookupUse<'_>> for LookupUser {
    fn from(usage: &LookupUse<'_>) -> Self {
        Self {
            topic: usage.topic.clone(),
            subscription: usage.subscription.cloned(),
            link: usage.link.cloned(),
            version: usage.version.to_owned(),
            role: usage.role,
        }
    }
}
