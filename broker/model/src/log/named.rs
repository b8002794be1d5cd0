//! [`NamedConfig`]: generic access to a row of [`named_resources`].

use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::command::{CatalogCommand, Expect};
use crate::auth::access::Resource;
use crate::catalog::{ByName, Named, Ownership};
use crate::{Catalog, Feature, Name, Outcome, Refusal, limit, named_resources};

/// The configuration of a named resource.
pub trait NamedConfig: Clone + Eq + Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The name of the kind, such as `team`.
    const KIND: &'static str;
    /// The plural of [`Self::KIND`].
    const PLURAL: &'static str;
    /// The first byte of the row keys.
    const TAG: u8;
    /// The owner of the resources.
    const OWNERSHIP: Ownership;
    /// The maximum number of resources.
    const MAX: usize;
    /// The format feature that a put or delete needs.
    const FEATURE: Option<Feature>;
    /// The refusal for an unknown name.
    const NOT_FOUND: fn(String) -> Refusal;

    /// The stored resources.
    fn all(catalog: &Catalog) -> &ByName<Self>;

    /// The stored resources, for a change.
    fn all_mut(catalog: &mut Catalog) -> &mut ByName<Self>;

    /// The stored and the built-in resources.
    fn listed(catalog: &Catalog) -> ByName<Self>;

    /// A resource as policies name it.
    fn resource(name: &str) -> Resource<'_>;

    /// The command that creates or updates a resource.
    fn put(self, name: Name, expect: Expect) -> CatalogCommand;

    /// The command that deletes a resource.
    fn delete(name: Name, expect: Expect) -> CatalogCommand;

    /// The outcome of a put.
    fn outcome(resource: Arc<Named<Self>>, created: bool) -> Outcome;

    /// The resource in the outcome of a put.
    fn in_outcome(outcome: &mut Outcome) -> Option<&mut Arc<Named<Self>>>;
}

macro_rules! implement {
    ([] $(
        $(#[$doc:meta])* $name:ident($($path:ident)::+): $one:ident, $all:ident, $tag:literal,
        $ownership:ident, $max:ident, $feature:expr, $put:ident, $delete:ident, $not_found:ident
        $(, $built_in:ident)?;
    )*) => {$(
        impl NamedConfig for crate::$($path)::+ {
            const KIND: &'static str = stringify!($one);
            const PLURAL: &'static str = stringify!($all);
            const TAG: u8 = $tag;
            const OWNERSHIP: Ownership = Ownership::$ownership;
            const MAX: usize = limit::$max;
            const FEATURE: Option<Feature> = $feature;
            const NOT_FOUND: fn(String) -> Refusal = Refusal::$not_found;

            fn all(catalog: &Catalog) -> &ByName<Self> {
                &catalog.$all
            }

            fn all_mut(catalog: &mut Catalog) -> &mut ByName<Self> {
                &mut catalog.$all
            }

            fn listed(catalog: &Catalog) -> ByName<Self> {
                catalog.$all.clone()$(.union(crate::catalog::$built_in().collect()))?
            }

            fn resource(name: &str) -> Resource<'_> {
                Resource::$name(name)
            }

            fn put(self, name: Name, expect: Expect) -> CatalogCommand {
                CatalogCommand::$put { name, config: self, expect }
            }

            fn delete(name: Name, expect: Expect) -> CatalogCommand {
                CatalogCommand::$delete { name, expect }
            }

            fn outcome($one: Arc<Named<Self>>, created: bool) -> Outcome {
                Outcome::$name { $one, created }
            }

            fn in_outcome(outcome: &mut Outcome) -> Option<&mut Arc<Named<Self>>> {
                match outcome {
                    Outcome::$name { $one, .. } => Some($one),
                    _ => None,
                }
            }
        }
    )*};
}

named_resources!([] implement);
