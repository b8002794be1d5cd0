//! Reads the resources, plugin versions and lookups that a plan is compared with.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, bail};
use serde::Deserialize;
use serde_json::Value;

use crate::client::lookups::{self, Lookup};
use crate::client::response::{Coverage, decode};
use crate::client::{Client, Endpoint};
use crate::config::fields::Fields;
use crate::config::key::{Key, in_account};
use crate::config::listing::{self, ACCOUNTS, RESOURCE_POLICIES, SUBSCRIPTIONS, TOPICS};
use crate::config::project::changes::status::ChangeStatus;
use crate::config::project::file::{Definition, Project};
use crate::config::project::in_force::user_key;
use crate::config::project::item::{ChangeOrigin, StoredResource};
use crate::config::project::pins::{self, EXTERNAL, LOOKUPS};
use crate::config::project::record::LastApplied;
use crate::config::project::unit::{self, ChangeState, Membership};
use crate::config::project::upload::{Content, Upload};
use crate::failure;
use crate::resource::ReadOnly;

#[derive(Deserialize)]
struct Metadata {
    /// The version number, which is also the entity tag.
    #[serde(default)]
    version: Value,
    updated_at: Option<String>,
}

/// The rolled-back change that has taken a resource's last applied version out of force.
pub(super) struct Rollback {
    pub(super) number: u64,
    /// That version.
    pub(super) version: Value,
    /// Whether the change altered nothing but pins, so that another table is an edit.
    pub(super) is_table_change: bool,
}

/// The part of a broker's catalog that concerns a project.
pub(super) struct BrokerState {
    pub(super) resources: BTreeMap<Key, StoredResource>,
    /// The stored fields of the file's resources that have pins, with their external versions.
    pub(super) unmasked: BTreeMap<Key, Fields>,
    /// The bodies of the file's applied resources that leave a version of jq open.
    pub(super) unversioned: BTreeMap<Key, Value>,
    /// The lookups that the file uses, if the broker has them.
    pub(super) lookups: BTreeMap<Key, Lookup>,
    /// For each of them that a `lookup push` has on trial, the number of that change.
    pub(super) running_lookup_pushes: BTreeMap<Key, u64>,
    /// The project's resources whose last applied routing a kept change has rolled back.
    pub(super) rollbacks: BTreeMap<Key, Rollback>,
    /// The project's components and lookups that the broker lacks.
    pub(super) missing: Vec<Upload>,
    /// The project's secret lookups that it has.
    pub(super) stored_secrets: Vec<Upload>,
    /// Whether the plan can use changes, which needs format 6.
    pub(super) has_changes: bool,
    /// The number of the project's newest change in each account.
    newest_changes: BTreeMap<Option<String>, u64>,
    read_only: ReadOnly,
}

impl BrokerState {
    pub(super) async fn read(
        client: &mut Client,
        project: &Project,
        wants_changes: bool,
    ) -> Result<Self> {
        // Otherwise the selected account would be read twice, and its second copy be deleted.
        let names_accounts = !project.accounts.is_empty()
            || project.resources.keys().any(|key| key.kind == ACCOUNTS);
        if names_accounts && let Some(account) = listing::selected_account(client) {
            bail!(
                "account {account} is selected, but the file has `accounts` or \
                 `account_resources`: remove them, or select no account"
            );
        }

        let missing = find_missing_components(client, project).await?;
        let mut state = Self {
            has_changes: wants_changes,
            missing,
            ..Self::empty(client).await
        };
        state.load_resources(client, project, None).await?;

        // Also read the project's accounts that the file no longer has a section for, because the
        // project's resources in them have to be deleted.
        let mut accounts = BTreeSet::from_iter(project.accounts.iter().cloned());
        let account_keys = state.owned_by(project).filter(|key| key.kind == ACCOUNTS);
        accounts.extend(account_keys.map(|key| key.name.clone()));
        for account in accounts {
            match state.load_resources(client, project, Some(&account)).await {
                Err(error) if failure::has_code(&error, "account_not_found") => {}
                result => result.with_context(|| format!("account {account}"))?,
            }
        }

        if wants_changes && !state.has_changes && !project.used_lookups().is_empty() {
            bail!("the file uses lookups, which need format 6: upgrade the cluster");
        }
        state.load_lookups(client, project).await?;
        state.find_running_lookup_pushes(client).await?;
        state.find_change_origins(client, project).await?;
        state.mask_external_pins(project);
        state.accept_other_jq_versions(project);
        if state.has_changes {
            state.load_rollbacks(client, project).await?;
        }
        Ok(state)
    }

    /// Reads the state for `lookup push --deploy`. A nightly job may have rights on only the topics
    /// and subscriptions that pin its lookup, so those that it cannot list are read one by one.
    pub(super) async fn read_for_lookup_push(
        client: &mut Client,
        project: &Project,
        lookup: &Lookup,
    ) -> Result<Self> {
        let mut state = match Self::read(client, project, true).await {
            Err(error) if failure::has_code(&error, "forbidden") => Self::empty(client).await,
            state => state?,
        };

        for stage in &lookup.users {
            for key in [user_key(None, stage), Key::new(None, TOPICS, &stage.topic)] {
                if state.resources.contains_key(&key) {
                    continue;
                }
                match client.get(key.endpoint()).await {
                    Ok(response) => state.add_resource(project, key, &response)?,
                    Err(error) if failure::code(&error).ends_with("_not_found") => {}
                    Err(error) => return Err(error.context(format!("no pin was moved: {key}"))),
                }
            }
        }
        Ok(state)
    }

    async fn empty(client: &mut Client) -> Self {
        Self {
            resources: BTreeMap::new(),
            has_changes: true,
            newest_changes: BTreeMap::new(),
            unmasked: BTreeMap::new(),
            unversioned: BTreeMap::new(),
            lookups: BTreeMap::new(),
            running_lookup_pushes: BTreeMap::new(),
            rollbacks: BTreeMap::new(),
            stored_secrets: Vec::new(),
            missing: Vec::new(),
            read_only: ReadOnly::fetch(client).await,
        }
    }

    /// Returns the lookup of this name in the account of `resource`.
    pub(super) fn lookup(&self, resource: &Key, name: &str) -> Option<&Lookup> {
        self.lookups
            .get(&Key::new(resource.account.as_deref(), LOOKUPS, name))
    }

    /// Loads the lookups that the file uses, and finds the versions to upload.
    async fn load_lookups(&mut self, client: &mut Client, project: &Project) -> Result<()> {
        let mut checked_pins = BTreeSet::new();
        for (resource, body) in project.bodies() {
            for (name, version) in pins::of(body) {
                if !checked_pins.insert((&resource.account, name, version)) {
                    continue;
                }
                let key = Key::new(resource.account.as_deref(), LOOKUPS, name);
                let show = async |client: &mut Client| lookups::show(client, name).await;
                let lookup = in_account(client, resource.account.as_ref(), show).await;
                let lookup = lookup.with_context(|| format!("{resource}: {key}"))?;
                if lookup.is_none() && version == EXTERNAL {
                    bail!(
                        "{resource} uses the {key}, which neither the file nor the broker has: \
                         define it under `lookups`, or store it with `millrace lookup push`"
                    );
                }

                let defined = project
                    .lookups
                    .get(name)
                    .filter(|defined| defined.version == version);
                if let Some(defined) = defined {
                    self.add_upload(&key, defined, lookup.as_ref())?;
                }
                self.lookups.extend(lookup.map(|lookup| (key, lookup)));
            }
        }
        Ok(())
    }

    fn add_upload(
        &mut self,
        key: &Key,
        defined: &Definition,
        stored: Option<&Lookup>,
    ) -> Result<()> {
        if stored.is_some_and(|stored| stored.is_secret != defined.is_secret) {
            bail!("{key} is secret in only one of the file and the broker: give it another name");
        }

        let upload = Upload {
            account: key.account.clone(),
            name: key.name.clone(),
            content: Content::Lookup(defined.clone()),
        };
        if stored
            .and_then(|stored| stored.version(&defined.version))
            .is_none()
        {
            self.missing.push(upload);
        } else if defined.is_secret {
            self.stored_secrets.push(upload);
        }
        Ok(())
    }

    /// Finds the lookups that a `lookup push` has on trial.
    async fn find_running_lookup_pushes(&mut self, client: &mut Client) -> Result<()> {
        for (key, lookup) in &self.lookups {
            let on_trial = lookup.users.iter().filter(|stage| stage.role == "trial");
            let changes = BTreeSet::from_iter(on_trial.filter_map(|stage| {
                let stored = self
                    .resources
                    .get(&user_key(key.account.as_deref(), stage))?;
                Some(stored.membership.as_ref()?.number)
            }));

            for number in changes {
                if is_lookup_push(client, key.account.as_ref(), number).await? {
                    self.running_lookup_pushes.insert(key.clone(), number);
                }
            }
        }
        Ok(())
    }

    /// Finds the resources whose trial or rollback comes from a `lookup push`, and not an apply.
    async fn find_change_origins(&mut self, client: &mut Client, project: &Project) -> Result<()> {
        let mut is_push_by_change = BTreeMap::new();
        for (key, stored) in &mut self.resources {
            let is_in_project =
                project.resources.contains_key(key) || stored.record_of(&project.name).is_some();
            let has_pins = !pins::of_fields(&stored.fields).is_empty();
            if project.pushed_lookup.is_some() || !is_in_project || !has_pins {
                continue;
            }
            let Some(member) = &stored.membership else {
                continue;
            };

            let change = (&key.account, member.number);
            if member.state != ChangeState::Promoted && !is_push_by_change.contains_key(&change) {
                let is_push = is_lookup_push(client, key.account.as_ref(), member.number).await?;
                is_push_by_change.insert(change, is_push);
            }
            if is_push_by_change.get(&change) == Some(&true) {
                stored.attribute_to_lookup_push();
            }
        }
        Ok(())
    }

    /// Loads the resources of `account`, or of the client's own account for `None`.
    async fn load_resources(
        &mut self,
        client: &mut Client,
        project: &Project,
        account: Option<&String>,
    ) -> Result<()> {
        if self.has_changes {
            self.load_newest_change(client, project, account).await?;
        }
        let with_dormant = self.has_changes;

        let required_kinds = required_kinds(project, account);
        // Credentials that only deploy queues need no permission to list users.
        let mut is_optional = |kind: &'static str, error: &anyhow::Error| {
            let may_skip = kind == ACCOUNTS || failure::has_code(error, "forbidden");
            may_skip && !required_kinds.contains(kind)
        };
        let list = async |client: &mut Client| {
            listing::read_listed(client, &mut is_optional, Coverage::Visible, with_dormant).await
        };
        let mut listing = in_account(client, account, list).await?;
        if account.is_some() || listing::selected_account(client).is_some() {
            // An operator can list the accounts from any account, but they belong to none.
            listing.resources.remove(ACCOUNTS);
        }

        for (kind, responses) in &listing.resources {
            for (name, response) in responses {
                let key = Key::new(account.map(String::as_str), kind, name);
                self.add_resource(project, key, response)?;
            }
        }
        self.load_unlisted(client, project, account, &listing.partial_kinds)
            .await
    }

    /// Reads by name what the project has or subscribes to, where a partial list lacks it. The plan
    /// would otherwise take a hidden resource for a new one, and a hidden topic for one that no
    /// event has reached.
    async fn load_unlisted(
        &mut self,
        client: &mut Client,
        project: &Project,
        account: Option<&String>,
        partial_kinds: &BTreeSet<&str>,
    ) -> Result<()> {
        let mut unlisted = BTreeSet::new();
        let keys = project.resources.keys().chain(self.owned_by(project));
        for key in keys.filter(|key| key.account.as_ref() == account) {
            let parent = parent_of(key);
            for key in parent.iter().chain([key]) {
                let may_be_hidden = partial_kinds.contains(key.kind.as_str())
                    || parent
                        .as_ref()
                        .is_some_and(|parent| partial_kinds.contains(parent.kind.as_str()));
                if may_be_hidden && !self.resources.contains_key(key) {
                    unlisted.insert(key.clone());
                }
            }
        }

        for key in unlisted {
            let get = async |client: &mut Client| client.get(key.endpoint()).await;
            match in_account(client, account, get).await {
                // Version 0 is built in.
                Ok(response) if response["version"] == 0 => {}
                Ok(response) => self.add_resource(project, key, &response)?,
                Err(error) if failure::code(&error).ends_with("_not_found") => {}
                Err(error) => return Err(error.context(format!("cannot read {key}"))),
            }
        }
        Ok(())
    }

    fn add_resource(&mut self, project: &Project, key: Key, response: &Value) -> Result<()> {
        let mut fields = self.fields(&key.kind, response);
        if let Some(resource) = project.resources.get(&key) {
            resource.secrets.add_stored_outlines(response, &mut fields);
        }

        let mut membership = None;
        if self.has_changes {
            membership = Membership::from_response(response);
        }
        let metadata: Metadata = decode(response)?;
        let stored = StoredResource {
            fields,
            record: LastApplied::from_response(response),
            tag: format!("\"{}\"", metadata.version),
            updated_at: metadata.updated_at,
            membership,
            origin: ChangeOrigin::Ordinary,
        };
        self.resources.insert(key, stored);
        Ok(())
    }

    /// Runs before the listing, so that the broker can refuse a plan that has missed a change.
    async fn load_newest_change(
        &mut self,
        client: &mut Client,
        project: &Project,
        account: Option<&String>,
    ) -> Result<()> {
        let endpoint = Endpoint::of(["v1", "changes"]).query("project", project.recorded_name());
        let get = async |client: &mut Client| client.get(endpoint.query("limit", Some(1))).await;

        match in_account(client, account, get).await {
            Err(error) if ["not_found", "upgrade_first"].contains(&failure::code(&error)) => {
                self.has_changes = false;
            }
            page => {
                let number = page?["items"][0]["number"].as_u64().unwrap_or(0);
                self.newest_changes.insert(account.cloned(), number);
            }
        }
        Ok(())
    }

    pub(super) fn newest_change(&self, account: Option<&String>) -> u64 {
        self.newest_changes
            .get(&account.cloned())
            .copied()
            .unwrap_or(0)
    }

    /// Looks up a resource, unless it is dormant.
    pub(super) fn live(&self, key: &Key) -> Option<&StoredResource> {
        let stored = self.resources.get(key);
        stored.filter(|stored| {
            !stored
                .membership
                .as_ref()
                .is_some_and(Membership::is_dormant)
        })
    }

    /// Returns each resource whose change has ended but still has a backlog, with its number.
    pub(super) fn closing_changes(&self) -> impl Iterator<Item = (&Key, u64)> {
        self.resources.iter().filter_map(|(key, stored)| {
            let member = stored.membership.as_ref()?;
            (member.open && member.state != ChangeState::Running).then_some((key, member.number))
        })
    }

    /// Returns the settings in a response.
    pub(super) fn fields(&self, kind: &str, response: &Value) -> Fields {
        Fields::from_config(kind, &listing::settings_of(kind, response, &self.read_only))
    }

    /// Returns the project's resources that have left its file.
    pub(super) fn removed<'s>(&'s self, project: &'s Project) -> impl Iterator<Item = &'s Key> {
        self.owned_by(project)
            .filter(|key| !project.resources.contains_key(key))
    }

    /// Returns the stored resources that have a record of the project.
    fn owned_by<'s>(&'s self, project: &'s Project) -> impl Iterator<Item = &'s Key> {
        let resources = self.resources.iter();
        let owned = resources.filter(|(_, stored)| stored.record_of(&project.name).is_some());
        owned.map(|(key, _)| key)
    }
}

/// Returns the kinds that a plan must be able to list in an account: those in the file, and their
/// parents, through which policies and subscriptions are found.
fn required_kinds<'p>(project: &'p Project, account: Option<&String>) -> BTreeSet<&'p str> {
    let keys = project.resources.keys();
    let keys_in_account = keys.filter(|key| key.account.as_ref() == account);
    let mut kinds = BTreeSet::from_iter(keys_in_account.map(|key| key.kind.as_str()));

    let kinds_with_parents = RESOURCE_POLICIES
        .into_iter()
        .chain([(SUBSCRIPTIONS, TOPICS)]);
    for (kind, parent_kind) in kinds_with_parents {
        if kinds.contains(kind) {
            kinds.insert(parent_kind);
        }
    }
    kinds
}

/// Returns the topic of a subscription, or the owner of a resource policy.
fn parent_of(key: &Key) -> Option<Key> {
    let mut parent_kinds = RESOURCE_POLICIES
        .into_iter()
        .chain([(SUBSCRIPTIONS, TOPICS)]);
    let (_, parent_kind) = parent_kinds.find(|(kind, _)| *kind == key.kind)?;
    let name = key.name.split('/').next()?;
    Some(Key::new(key.account.as_deref(), parent_kind, name))
}

/// Returns whether the change with this number was opened by `lookup push`.
async fn is_lookup_push(
    client: &mut Client,
    account: Option<&String>,
    number: u64,
) -> Result<bool> {
    let get =
        async |client: &mut Client| client.get_as::<ChangeStatus>(unit::endpoint(number)).await;
    match in_account(client, account, get).await {
        // The broker drops old changes. A change with unreadable members is not the project's.
        Err(error) if failure::code(&error).ends_with("not_found") => Ok(false),
        Err(error) if failure::has_code(&error, "forbidden") => Ok(true),
        change => Ok(change?.pushed().is_some()),
    }
}

/// Asks the broker once for each plugin version that the file has a component of.
async fn find_missing_components(client: &mut Client, project: &Project) -> Result<Vec<Upload>> {
    let mut checked_versions = BTreeSet::new();
    let mut uploads = Vec::new();

    for (key, resource) in &project.resources {
        for component in &resource.components {
            let name = &component.name;
            let version = &component.version;
            if !checked_versions.insert((&key.account, name, version)) {
                continue;
            }

            let endpoint = Endpoint::of(["v1", "plugins", name, "versions", version]);
            let get = async |client: &mut Client| client.get(endpoint).await;
            match in_account(client, key.account.as_ref(), get).await {
                Err(error) if failure::code(&error).ends_with("_not_found") => {
                    uploads.push(Upload {
                        account: key.account.clone(),
                        name: name.clone(),
                        content: Content::Component(component.clone()),
                    });
                }
                Err(error) => return Err(error.context(format!("{key}: plugin {name}"))),
                Ok(_) => {}
            }
        }
    }
    Ok(uploads)
}
