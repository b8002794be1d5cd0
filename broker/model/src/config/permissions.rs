//! The permissions of a plugin version, and those that a new version adds.

use serde::Serialize;
use utoipa::ToSchema;

use crate::config::plugin::{Description, PluginLimits, Wishes, World};

/// The permission that stands for all interfaces of WASI. A language's runtime imports about twenty
/// of them, whatever the plugin does.
const ALL_WASI: &str = "import:wasi";

/// The permissions of a plugin version in a subscription.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct Permissions {
    /// A filter drops events, a router also sends them to destinations, and a transform also
    /// changes them.
    pub world: World,
    /// The host interfaces that it imports.
    pub imports: Vec<String>,
    /// The destinations that it may name; empty when its configuration decides.
    pub destinations: Vec<String>,
    /// The event attributes that it reads; absent until it has a configuration, which determines
    /// them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attributes: Option<Vec<String>>,
    /// Whether it reads event data; absent until it has a configuration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data: Option<bool>,
    /// Whether it can migrate the state of another version.
    pub migrates: bool,
    /// The limits of the plugin.
    pub limits: PluginLimits,
    /// The permissions that the subscription's current version lacks, in the form of a deployment's
    /// `accept`: `world:W`, `import:I`, `destination:D`, `attribute:A`, `data`.
    pub added: Vec<String>,
}

impl Permissions {
    /// Derives a version's permissions from its metadata and, once configured, the inputs it reads.
    #[must_use]
    pub fn new(description: &Description, wishes: Option<Wishes>) -> Self {
        let destinations = description.destinations.iter();
        let (attributes, data) = wishes
            .map(|wishes| (wishes.attributes, wishes.data))
            .unzip();
        Self {
            world: description.world,
            imports: description.imports.clone(),
            destinations: destinations
                .map(|destination| destination.name.clone())
                .collect(),
            attributes,
            data,
            migrates: description.migrates,
            limits: PluginLimits::default(),
            added: Vec::new(),
        }
    }

    /// The combined permissions of two stages of a pipeline.
    #[must_use]
    pub fn union(mut self, other: Self) -> Self {
        if self.may_name_any_destination() || other.may_name_any_destination() {
            self.destinations.clear();
        } else {
            merge(&mut self.destinations, other.destinations);
        }

        self.world = self.world.max(other.world);
        merge(&mut self.imports, other.imports);
        if let Some(attributes) = other.attributes {
            merge(self.attributes.get_or_insert_default(), attributes);
        }
        self.data = self.data.max(other.data);
        self.migrates |= other.migrates;
        self
    }

    /// Whether it routes events, and its configuration decides where to.
    fn may_name_any_destination(&self) -> bool {
        self.world != World::Filter && self.destinations.is_empty()
    }

    /// Sets `added` to the permissions that `present` lacks.
    #[must_use]
    pub fn compared_with(mut self, present: &Self) -> Self {
        let mut added = Vec::new();
        if self.world > present.world {
            added.push(format!("world:{}", self.world));
        }

        // Another version of the same interface is no new permission.
        add_missing(
            &mut added,
            "import",
            &self.interfaces(),
            &present.interfaces(),
        );

        // An empty list allows every destination, so nothing can be added to it.
        if !present.destinations.is_empty() {
            if self.destinations.is_empty() {
                added.push("destination:*".to_owned());
            } else {
                add_missing(
                    &mut added,
                    "destination",
                    &self.destinations,
                    &present.destinations,
                );
            }
        }

        let attributes = self.attributes.as_deref().unwrap_or_default();
        let present_attributes = present.attributes.as_deref().unwrap_or_default();
        add_missing(&mut added, "attribute", attributes, present_attributes);
        if self.data == Some(true) && present.data != Some(true) {
            added.push("data".to_owned());
        }

        self.added = added;
        self
    }

    /// Returns the added permissions that `is_accepted` does not cover. Several interfaces of WASI
    /// are returned as one permission, `import:wasi`.
    #[must_use]
    pub fn unaccepted(&self, is_accepted: impl Fn(&str) -> bool) -> Vec<String> {
        let mut missing = self.added.clone();
        missing.retain(|permission| !is_accepted(permission));

        let is_wasi = |permission: &String| permission.starts_with(&format!("{ALL_WASI}:"));
        if is_accepted(ALL_WASI) {
            missing.retain(|permission| !is_wasi(permission));
        } else if missing.iter().filter(|name| is_wasi(name)).count() > 1 {
            missing.retain(|permission| !is_wasi(permission));
            missing.push(ALL_WASI.to_owned());
        }
        missing
    }

    /// The names of the imported interfaces, without their versions.
    fn interfaces(&self) -> Vec<String> {
        self.imports
            .iter()
            .map(|import| import.split('@').next().unwrap_or(import).to_owned())
            .collect()
    }
}

/// Appends those of `others` that `names` lacks.
fn merge(names: &mut Vec<String>, mut others: Vec<String>) {
    others.retain(|name| !names.contains(name));
    names.append(&mut others);
}

/// Adds `kind:NAME` for each of `requested` that is not in `granted`.
fn add_missing(added: &mut Vec<String>, kind: &str, requested: &[String], granted: &[String]) {
    let missing = requested.iter().filter(|name| !granted.contains(name));
    added.extend(missing.map(|name| format!("{kind}:{name}")));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn permissions(world: World, lists: [&[&str]; 3], data: bool) -> Permissions {
        let texts = |list: &[&str]| list.iter().map(|text| (*text).to_owned()).collect();
        Permissions {
            world,
            imports: texts(lists[0]),
            destinations: texts(lists[1]),
            attributes: Some(texts(lists[2])),
            data: Some(data),
            migrates: false,
            limits: PluginLimits::default(),
            added: Vec::new(),
        }
    }

    #[test]
    fn one_word_accepts_all_of_wasi_and_nothing_else() {
        let imports = ["wasi:io/poll", "millrace:plugin/lookups", "wasi:cli/exit"];
        let old = permissions(World::Router, [&[], &[], &[]], false);
        let new = permissions(World::Router, [&imports, &[], &[]], false).compared_with(&old);
        let unaccepted = |accepted: &str| new.unaccepted(|word| word == accepted).join(" ");

        let lookups = "import:millrace:plugin/lookups";
        assert_eq!(unaccepted("data"), format!("{lookups} import:wasi"));
        assert_eq!(unaccepted("import:wasi"), lookups);
        assert_eq!(unaccepted(lookups), "import:wasi");
        assert_eq!(
            unaccepted("import:wasi:io/poll"),
            format!("{lookups} import:wasi:cli/exit")
        );
    }

    #[test]
    fn only_what_is_more_is_added() {
        let small = permissions(
            World::Router,
            [&["wasi:io/poll@0.2.0"], &["eu"], &["type"]],
            false,
        );
        let large = permissions(
            World::Transform,
            [
                &["wasi:io/poll@0.2.3", "wasi:random/random@0.2.0"],
                &["eu", "us"],
                &["type", "tenant"],
            ],
            true,
        );
        let added = large.clone().compared_with(&small).added;
        let all = "world:transform import:wasi:random/random destination:us attribute:tenant data";
        assert_eq!(added.join(" "), all);
        assert!(small.clone().compared_with(&large).added.is_empty());
        assert!(small.clone().compared_with(&small).added.is_empty());
        let free = permissions(World::Router, [&[], &[], &[]], false);
        assert_eq!(free.clone().compared_with(&small).added, ["destination:*"]);
        assert!(
            !small
                .compared_with(&free)
                .added
                .contains(&"destination:eu".to_owned())
        );
    }
}
