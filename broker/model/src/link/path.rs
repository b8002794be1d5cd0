//! The clusters that an event has passed.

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
            .filter(|it| it.to_string() == text)
            .ok_or("must be 16 lowercase hexadecimal digits")
    }
}

/// The clusters that an event has left, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Path(String);

impl Path {
    /// The path of an event.
    #[must_use]
    pub fn of(event: &Event) -> Self {
        Self(event.attribute(PATH).unwrap_or_default().into_owned())
    }

    /// Whether the event has come by no link.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// How often the event has left `cluster`.
    #[must_use]
    pub fn visits(&self, cluster: ClusterTag) -> usize {
        self.0
            .split(',')
            .filter(|it| u64::from_str_radix(it, 16) == Ok(cluster.0))
            .count()
    }

    /// Adds `cluster` to the path of an event.
    ///
    /// # Errors
    /// As [`Self::write`], or the path is too long.
    pub fn extend(event: &mut Event, cluster: ClusterTag) -> Result<(), Problem> {
        let (Self(path), most) = (Self::of(event), limit::LINK_HOPS_MAX);
        if path.len() >= most * 17 - 1 {
            return Err(Problem::new(
                format!("/{PATH}"),
                "too_many_hops",
                format!("the event has passed {most} links already"),
            ));
        }
        let separator = if path.is_empty() { "" } else { "," };
        Self(format!("{path}{separator}{cluster}")).write(event)
    }

    /// Makes this the path of an event.
    ///
    /// # Errors
    /// The event cannot have another extension.
    pub fn write(self, event: &mut Event) -> Result<(), Problem> {
        if self == Self::of(event) {
            return Ok(());
        }
        event.extensions.retain(|(name, _)| name != PATH);
        if event.extensions.len() >= limit::EXTENSIONS_MAX {
            let detail = format!(
                "a link adds `{PATH}`, and the event has {} extensions already",
                limit::EXTENSIONS_MAX
            );
            return Err(Problem::new("", "out_of_range", detail));
        }
        event
            .extensions
            .push((PATH.to_owned(), Attribute::Text(self.0)));
        event.text = None;
        Ok(())
    }
}
