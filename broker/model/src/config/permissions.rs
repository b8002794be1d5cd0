//! The permissions of a plugin version, and those that a new version adds.

use serde::Serialize;
use utoipa::ToSchema;

use crate::config::plugin::{Description, PluginLimits, Wishes, World};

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
        let (attributes, data) = wishes.map(|it| (it.attributes, it.data)).unzip();
        Self {
            world: description.world,
            imports: description.imports.clone(),
            destinations: destinations.map(|one| one.name.clone()).collect(),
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
        let is_free = |it: &Self| it.world != World::Filter && it.destinations.is_empty();
        match is_free(&self) || is_free(&other) {
            true => self.destinations.clear(),
            false => merge(&mut self.destinations, other.destinations),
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

    /// Sets `added` to the permissions that `present` lacks.
    #[must_use]
    pub fn compared_with(mut self, present: &Self) -> Self {
        let interface = |name: &str| name.split('@').next().unwrap_or(name).to_owned();
        let interfaces = |all: &[String]| all.iter().map(|name| interface(name)).collect();
        let (own, others): (Vec<String>, Vec<String>) =
            (interfaces(&self.imports), interfaces(&present.imports));
        let mut added = Vec::new();
        if self.world > present.world {
            added.push(format!("world:{}", self.world));
        }
        add_missing(&mut added, "import", &own, &others);
        match (
            self.destinations.is_empty(),
            present.destinations.is_empty(),
        ) {
            (true, false) => added.push("destination:*".to_owned()),
            (false, false) => {
                let (own, others) = (&self.destinations, &present.destinations);
                add_missing(&mut added, "destination", own, others);
            }
            (_, true) => {}
        }
        let (own, others) = (self.attributes.as_deref(), present.attributes.as_deref());
        let (own, others) = (own.unwrap_or_default(), others.unwrap_or_default());
        add_missing(&mut added, "attribute", own, others);
        if self.data == Some(true) && present.data != Some(true) {
            added.push("data".to_owned());
        }
        self.added = added;
        self
    }
}

fn merge(own: &mut Vec<String>, mut others: Vec<String>) {
    others.retain(|one| !own.contains(one));
    own.append(&mut others);
}

fn add_missing(added: &mut Vec<String>, kind: &str, own: &[String], others: &[String]) {
    let missing = own.iter().filter(|one| !others.contains(one));
    added.extend(missing.map(|one| format!("{kind}:{one}")));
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
