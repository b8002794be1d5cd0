//! [`Routing`]: the content of a version, and [`Destinations`].

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize};
use utoipa::ToSchema;

use crate::base::name::Name;
use crate::config::pipeline::Pipeline;
use crate::filter::FilterConfig;
use crate::limit;
use crate::problem::Problem;

/// The part of a subscription or admission that is deployed and rolled back as a whole.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Routing {
    /// Selects the events. An admission has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter: Option<FilterConfig>,
    /// The plugins, in order.
    #[serde(default)]
    pub stages: Pipeline,
    /// The destinations; `None` for an admission.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<Destinations>,
}

impl Routing {
    /// An upper estimate of its size as JSON, in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let configs = self.stages.iter().map(|stage| stage.settings_text().len());
        let filter = serde_json::to_vec(&self.filter).map_or(0, |json| json.len());
        let destinations = self.to.iter().flat_map(Destinations::iter).count();
        configs.sum::<usize>() + filter + destinations * 2 * limit::NAME_BYTES_MAX
    }
}

/// A filter in place of the subscription's. `None` takes all events.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct OwnFilter(pub Option<FilterConfig>);

impl OwnFilter {
    /// Reads a field in which `null` differs from absence.
    ///
    /// # Errors
    /// The value is neither a filter nor `null`.
    pub fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Self>, D::Error> {
        Option::deserialize(from).map(|filter| Some(Self(filter)))
    }
}

/// Where a subscription delivers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Destinations {
    /// One queue.
    Queue(Name),
    /// One topic, whose subscriptions route the event further.
    Topic(Name),
    /// Several destinations, keyed by the names that a router or transform plugin uses. Without
    /// such a plugin, events go to all of them.
    Destinations(BTreeMap<Name, Destination>),
}

/// One destination.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Destination {
    /// A queue.
    Queue(Name),
    /// A topic.
    Topic(Name),
}

/// The name under which a plugin sees a subscription's single, unnamed destination.
pub const DESTINATION_DEFAULT: &str = "default";

impl Destinations {
    /// Validates the field `to` of the object at the JSON Pointer `parent`.
    #[must_use]
    pub fn problem(&self, parent: &str) -> Option<Problem> {
        let count_max = limit::DESTINATIONS_MAX;
        (!(1..=count_max).contains(&self.iter().count())).then(|| {
            let detail = format!("must name 1 to {count_max} destinations");
            Problem::new(format!("{parent}/to/destinations"), "out_of_range", detail)
        })
    }

    /// The names by which a plugin knows the destinations.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        let name = |(name, _): (Option<&Name>, _)| {
            name.map_or_else(|| DESTINATION_DEFAULT.to_owned(), Name::to_string)
        };
        self.iter().map(name).collect()
    }

    /// Every destination, with its name where it has one.
    pub fn iter(&self) -> Box<dyn Iterator<Item = (Option<&Name>, DestinationRef<'_>)> + '_> {
        match self {
            Self::Queue(queue) => Box::new(std::iter::once((None, DestinationRef::Queue(queue)))),
            Self::Topic(topic) => Box::new(std::iter::once((None, DestinationRef::Topic(topic)))),
            Self::Destinations(map) => Box::new(
                map.iter()
                    .map(|(name, destination)| (Some(name), destination.as_ref())),
            ),
        }
    }
}

/// A borrowed [`Destination`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DestinationRef<'a> {
    /// A queue.
    Queue(&'a Name),
    /// A topic.
    Topic(&'a Name),
}

impl Destination {
    /// The destination, borrowed.
    #[must_use]
    pub fn as_ref(&self) -> DestinationRef<'_> {
        match self {
            Self::Queue(queue) => DestinationRef::Queue(queue),
            Self::Topic(topic) => DestinationRef::Topic(topic),
        }
    }
}

impl<'a> DestinationRef<'a> {
    /// The name, if it is a queue.
    #[must_use]
    pub fn queue(self) -> Option<&'a Name> {
        match self {
            Self::Queue(name) => Some(name),
            Self::Topic(_) => None,
        }
    }
}
