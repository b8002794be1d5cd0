//! The clusters that an event has passed through.

use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::event::Attribute;
use crate::event::message::PATH;
use crate::{Event, Problem, limit};

/// The header with the [`ClusterTag`] of the link that makes a request.
pub const LINK_HEADER: &str = "millrace-link";

/// Identifies a cluster to links, as 16 hexadecimal digits. A restored cluster has a new one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(try_from = "String", into = "String")]
#[schema(value_type = String, pattern = "^[0-9a-f]{16}$")]
pub struct ClusterTag(pub u64);

impl fmt::Display for ClusterTag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl From<ClusterTag> for String {
    fn from(tag: ClusterTag) -> Self {
        tag.to_string()
    }
}

impl TryFrom<String> for ClusterTag {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        u64::from_str_radix(&text, 16)
            .ok()
            .map(Self)
            .filter(|tag| tag.to_string() == text)
            .ok_or("must be 16 lowercase hexadecimal digits")
    }
}

/// The clusters that an event has left, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Path(Vec<ClusterTag>);

impl Path {
    /// The path of an event. Any client can set the attribute, so invalid tags are ignored.
    #[must_use]
    pub fn of(event: &Event) -> Self {
        let text = event.attribute(PATH).unwrap_or_default();
        let tags = text.split(',').filter(|tag| tag.len() == 16);
        let tags = tags.filter_map(|tag| u64::from_str_radix(tag, 16).ok());
        Self(tags.map(ClusterTag).collect())
    }

    /// Whether the event has passed through no link.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// How often the event has left `cluster`.
    #[must_use]
    pub fn visits(&self, cluster: ClusterTag) -> usize {
        self.0.iter().filter(|visited| **visited == cluster).count()
    }

    /// Adds `cluster` to the path of an event.
    ///
    /// # Errors
    /// The path is too long.
    pub fn extend(event: &mut Event, cluster: ClusterTag) -> Result<(), Problem> {
        let mut path = Self::of(event);
        let hops_max = limit::LINK_HOPS_MAX;
        if path.0.len() >= hops_max {
            let detail = format!("the event has passed {hops_max} links already");
            return Err(Problem::new(format!("/{PATH}"), "too_many_hops", detail));
        }

        path.0.push(cluster);
        path.write(event);
        Ok(())
    }

    /// Sets the path of an event.
    pub fn write(self, event: &mut Event) {
        if self == Self::of(event) {
            return;
        }
        let tags = Vec::from_iter(self.0.into_iter().map(String::from));
        event.extensions.retain(|(name, _)| name != PATH);
        let text = Attribute::Text(tags.join(","));
        event.extensions.push((PATH.to_owned(), text));
        event.text = None;
    }
}
