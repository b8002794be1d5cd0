//! [`Canary`]: a version on trial, beside the one in force.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::base::digest::{Digest, Digester};
use crate::config::guard::Guard;
use crate::config::pipeline::{Fields, Pipeline, PluginBinding};
use crate::config::routing::{Destinations, OwnFilter, Routing};
use crate::event::Event;
use crate::filter::FilterConfig;
use crate::limit;
use crate::problem::{self, Problem};

const ACCEPT_BYTES_MAX: u64 = 64 << 10;

/// A version that is tested on a share of the events, or alongside the current one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Canary {
    /// The version, if it is one plugin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub plugin: Option<PluginBinding>,
    /// Instead of `plugin`, a pipeline; empty for no plugin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, max_items = 8)]
    pub plugins: Option<Vec<PluginBinding>>,
    /// The destinations of the version. Default: those of the subscription.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub to: Option<Destinations>,
    /// The filter of the version; `null` for none. Default: that of the subscription.
    #[serde(
        default,
        deserialize_with = "OwnFilter::read",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(value_type = Option<FilterConfig>)]
    pub filter: Option<OwnFilter>,
    /// The share of the events that it handles, 0 to 100 percent. Events with the same
    /// `partitionkey` are handled by the same version; those without one are assigned by `source`
    /// and `id`. With 0 it is a *shadow*: it runs on every event in the background, and its
    /// decisions are ignored.
    #[serde(deserialize_with = "crate::whole::number")]
    #[schema(minimum = 0, maximum = 100)]
    pub share_percent: u8,
    /// Conditions that end the canary automatically.
    #[serde(default)]
    #[schema(required = false)]
    pub guard: Guard,
    /// Whether it migrates the plugin's state and then takes over. The subscription pauses
    /// meanwhile. Its share is 0.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    pub migrates: bool,
    /// Whether the version in force handles the events on which this one fails.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    pub fallback: bool,
    /// Rising shares. Whenever the guard has held for its `seconds`, the broker raises the share to
    /// the next one, and after the last it promotes the version.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<u32>, required = false, max_items = 10)]
    pub steps: Vec<u8>,
    /// After this many seconds, a step is judged even without the guard's `min_events`.
    #[serde(default, deserialize_with = "crate::whole::optional")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 4_294_967_295_u32)]
    pub step_seconds_max: Option<u32>,
    /// What the guard lets pass: `outage`, or `guard_exceeded` for failures on all events of a
    /// type. `:NAME` limits each to one resource.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub accept: Vec<String>,
}

impl Canary {
    /// A canary that migrates no state.
    #[must_use]
    pub fn new(pipeline: Pipeline, share_percent: u8, guard: Guard) -> Self {
        let (plugin, plugins) = pipeline.into_fields();
        Self {
            plugin,
            plugins,
            to: None,
            filter: None,
            share_percent,
            guard,
            migrates: false,
            fallback: false,
            steps: Vec::new(),
            step_seconds_max: None,
            accept: Vec::new(),
        }
    }

    /// A canary of `routing`, which migrates no state.
    #[must_use]
    pub fn of(routing: Routing, share_percent: u8, guard: Guard) -> Self {
        Self {
            filter: routing.to.is_some().then_some(OwnFilter(routing.filter)),
            to: routing.to,
            ..Self::new(routing.stages, share_percent, guard)
        }
    }

    /// The content of the version. It shares what it does not name with the one `in_force`.
    #[must_use]
    pub fn routing(&self, in_force: &Routing) -> Routing {
        let filter = self
            .filter
            .as_ref()
            .map_or(&in_force.filter, |filter| &filter.0);
        Routing {
            filter: filter.clone(),
            stages: self.stages().into(),
            to: self.to.as_ref().or(in_force.to.as_ref()).cloned(),
        }
    }

    /// The share that follows the present one; `None` after the last step.
    #[must_use]
    pub fn next_step(&self) -> Option<u8> {
        let mut steps = self.steps.iter().copied();
        steps.find(|share| *share > self.share_percent)
    }

    /// Whether it has a setting that requires [`crate::Feature::Versions`].
    #[must_use]
    pub fn needs_versions(&self) -> bool {
        self.filter.is_some() || self.fallback || !self.steps.is_empty()
    }

    /// Whether it has a setting that requires [`crate::Feature::Guards`].
    #[must_use]
    pub fn needs_guards(&self) -> bool {
        self.step_seconds_max.is_some() || !self.accept.is_empty()
    }

    /// The plugins of the version, in order.
    #[must_use]
    pub fn stages(&self) -> &[PluginBinding] {
        self.fields().stages()
    }

    /// The plugins of the version, for changing them in place.
    pub fn stages_mut(&mut self) -> impl Iterator<Item = &mut PluginBinding> {
        self.plugin
            .iter_mut()
            .chain(self.plugins.iter_mut().flatten())
    }

    /// The fields that hold the version.
    #[must_use]
    pub fn fields(&self) -> Fields<'_, PluginBinding> {
        Fields {
            parent: "/canary",
            plugin: self.plugin.as_ref(),
            plugins: self.plugins.as_deref(),
        }
    }

    /// Whether the canary handles an event. The result depends only on the event, and a larger
    /// share includes the events of a smaller one.
    #[must_use]
    pub fn takes(&self, event: &Event) -> bool {
        let key = event.partition_key();
        let parts = match &key {
            Some(key) => ["", key],
            None => [&*event.source, &*event.id],
        };
        let mut digester = Digester::default();
        for stage in self.stages() {
            digester.row(stage.version.as_bytes(), b"");
        }
        digester.row(parts[0].as_bytes(), parts[1].as_bytes());
        let Digest([first, second, ..]) = digester.finish();
        let number = u16::from_le_bytes([first, second]);
        u32::from(number) * 100 < u32::from(self.share_percent) << 16
    }

    /// Whether the version handles no events, and is only compared.
    #[must_use]
    pub fn is_shadow(&self) -> bool {
        self.share_percent == 0 && !self.migrates
    }

    pub(crate) fn problems(&self) -> Vec<Problem> {
        let mut problems = problem::below("/canary/guard", self.guard.problems());
        problems.extend(self.fields().problem(true));
        problems.extend(self.to.as_ref().and_then(|to| to.problem("/canary")));

        if self.share_percent > 100 {
            let detail = format!("must be 0 to 100, got {}", self.share_percent);
            problems.push(Problem::new(
                "/canary/share_percent",
                "out_of_range",
                detail,
            ));
        }
        if self.migrates && self.share_percent != 0 {
            let detail = "a version that migrates the state handles no events until it takes over";
            let pointer = "/canary/share_percent";
            problems.push(Problem::new(pointer, "conflicting_settings", detail));
        }

        let filter = self.filter.as_ref().and_then(|filter| filter.0.as_ref());
        let filter_problems = filter.map(FilterConfig::problems).unwrap_or_default();
        problems.extend(problem::below("/canary", filter_problems));

        problems.extend(accept_problems("/canary/accept", &self.accept));
        problems.extend(steps_problem("/canary/steps", &self.steps));
        if !self.steps.is_empty() && (self.share_percent == 0 || self.guard.seconds.is_none()) {
            let detail = "steps require a share above 0, and a guard with `seconds`";
            problems.push(Problem::new(
                "/canary/steps",
                "conflicting_settings",
                detail,
            ));
        }
        problems
    }
}

/// Validates the steps of a trial.
#[must_use]
pub fn steps_problem(pointer: &str, steps: &[u8]) -> Option<Problem> {
    let count_max = limit::TRIAL_STEPS_MAX;
    let is_valid = steps.len() <= count_max
        && steps.is_sorted_by(|one, next| one < next)
        && steps.iter().all(|share| (1..=100).contains(share));
    (!is_valid).then(|| {
        let detail =
            format!("must be up to {count_max} rising shares from 1 to 100, such as 10, 50, 100");
        Problem::new(pointer, "out_of_range", detail)
    })
}

/// Limits the objections that a trial accepts, since they are stored with each of its steps.
#[must_use]
pub fn accept_problems(pointer: &str, accept: &[String]) -> Vec<Problem> {
    let bytes: usize = accept.iter().map(|word| word.len() + 1).sum();
    problem::out_of_range([(pointer, bytes as u64, 0, ACCEPT_BYTES_MAX)]).collect()
}
