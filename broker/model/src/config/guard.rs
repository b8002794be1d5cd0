//! The settings of a guard. `rollout::score` evaluates a score against them.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::decimal::Decimal;
use crate::problem::{Problem, out_of_range};

/// The default of [`Guard::min_events`]: one bad event must not end a deployment.
pub const MIN_EVENTS_DEFAULT: u64 = 20;

/// The largest value of [`Guard::seconds`]: a week.
pub const SECONDS_MAX: u32 = 7 * 86_400;

/// Conditions that end a deployment automatically. Both versions run on the same events, and the
/// broker compares them in the background.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Guard {
    /// Maximum percentage of the compared events on which only the new version fails.
    #[schema(value_type = f64, minimum = 0, maximum = 100)]
    pub failures_percent: Decimal,
    /// Maximum ratio of the new version's 99th-percentile instruction count to that of the current
    /// version. Default: unlimited.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<f64>, minimum = 0)]
    pub fuel_p99_ratio: Option<Decimal>,
    /// Maximum percentage of events with different destinations or outputs. Default: unlimited.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<f64>, minimum = 0, maximum = 100)]
    pub drift_percent: Option<Decimal>,
    /// Number of events to compare before the guard is evaluated.
    #[serde(deserialize_with = "crate::whole::number")]
    #[schema(minimum = 1)]
    pub min_events: u64,
    /// Promotes the new version after this many seconds, once `min_events` is reached. Default:
    /// manual promotion.
    #[serde(
        deserialize_with = "crate::whole::optional",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(minimum = 1, maximum = 604_800)]
    pub seconds: Option<u32>,
}

impl Default for Guard {
    fn default() -> Self {
        Self {
            failures_percent: Decimal::whole(1),
            fuel_p99_ratio: None,
            drift_percent: None,
            min_events: MIN_EVENTS_DEFAULT,
            seconds: None,
        }
    }
}

impl Guard {
    /// Validates the guard, as [`crate::SubscriptionConfig::problems`] does a subscription.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        let percent = |percent: Decimal| u64::from(percent.thousandths().div_ceil(1_000));
        let drift = self.drift_percent.unwrap_or_default();
        let checks = [
            ("/failures_percent", percent(self.failures_percent), 0, 100),
            ("/drift_percent", percent(drift), 0, 100),
            ("/min_events", self.min_events, 1, u64::MAX),
            (
                "/seconds",
                self.seconds.unwrap_or(1).into(),
                1,
                SECONDS_MAX.into(),
            ),
        ];
        out_of_range(checks).collect()
    }
}
