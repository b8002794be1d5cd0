//! Request limits of one user, or of all users of an account.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::limit;
use crate::problem::Problem;

/// Request limits, per node. An absent limit is unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct RequestLimits {
    /// Maximum requests per second.
    #[serde(
        deserialize_with = "crate::whole::optional",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(minimum = 1, maximum = 1_000_000)]
    pub requests_per_second: Option<u32>,
    /// Maximum bytes per second of published and sent events.
    #[serde(
        deserialize_with = "crate::whole::optional",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(minimum = 1, maximum = 100_000_000)]
    pub bytes_per_second: Option<u32>,
    /// Maximum concurrent requests. Long polls and streams count until they end.
    #[serde(
        deserialize_with = "crate::whole::optional",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(minimum = 1, maximum = 1_000_000)]
    pub requests_in_flight: Option<u32>,
    /// Maximum open connections. A connection counts from its first request.
    #[serde(
        deserialize_with = "crate::whole::optional",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(minimum = 1, maximum = 1_000_000)]
    pub connections: Option<u32>,
}

impl RequestLimits {
    /// Whether no limit is set.
    #[must_use]
    pub fn is_unlimited(&self) -> bool {
        *self == Self::default()
    }

    /// The limits that are out of range, as fields of `/limits`.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        let requests_max = limit::REQUEST_LIMIT_MAX;
        let bytes_max = limit::BYTES_PER_SECOND_MAX;
        let fields = [
            (
                "requests_per_second",
                self.requests_per_second,
                requests_max,
            ),
            ("bytes_per_second", self.bytes_per_second, bytes_max),
            ("requests_in_flight", self.requests_in_flight, requests_max),
            ("connections", self.connections, requests_max),
        ];

        let mut problems = Vec::new();
        for (field, value, max) in fields {
            if let Some(value) = value
                && !(1..=max).contains(&value)
            {
                let detail = format!("must be 1 to {max}, got {value}");
                let pointer = format!("/limits/{field}");
                problems.push(Problem::new(pointer, "out_of_range", detail));
            }
        }
        problems
    }
}
