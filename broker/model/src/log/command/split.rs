//! The command that stores a part of a split body.

use serde::{Deserialize, Serialize};

use super::Transferred;

/// Accepts all events of a part, or none. A shipper repeats a whole request, so a refusal must not
/// follow stored events, and a request that exceeds a queue's limit must still get in. Needs
/// [`crate::Feature::Pressure`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SplitPart {
    /// Whether the part is refused if one of its destinations has no capacity at all. Otherwise no
    /// limit applies, because the request has already been let in.
    pub needs_capacity: bool,
    /// The events.
    pub events: Transferred,
}
