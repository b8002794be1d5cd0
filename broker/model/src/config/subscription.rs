//! Subscriptions: topic → optional filter → optional plugins → one or several destinations.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::base::labels::Labels;
use crate::base::name::Name;
pub use crate::config::canary::Canary;
pub use crate::config::pipeline::PluginBinding;
use crate::config::pipeline::{Fields, Pipeline};
use crate::config::routing::Routing;
pub use crate::config::routing::{DESTINATION_DEFAULT, Destination, DestinationRef, Destinations};
use crate::event::Event;
use crate::filter::FilterConfig;
use crate::jobs::cursor::{Run, Start};
use crate::limit;
use crate::messaging::notification::Notification;
use crate::problem::Problem;

/// The configuration of a subscription (`docs/reference/api.md`, Subscriptions). Filter first, then
/// plugin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SubscriptionConfig {
    /// Selects the subscription's events. Default: all.
    #[serde(default)]
    pub filter: Option<FilterConfig>,
    /// Selects only events that match no other subscription of the topic.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    pub unmatched: bool,
    /// The plugin that filters, routes or transforms.
    #[serde(default)]
    pub plugin: Option<PluginBinding>,
    /// Instead of `plugin`, a pipeline: each plugin gets the outputs of the one before. A list of
    /// one is stored as `plugin`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, max_items = 8)]
    pub plugins: Option<Vec<PluginBinding>>,
    /// Another version that handles a share of the events instead of the plugin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub canary: Option<Canary>,
    /// Maximum WebAssembly instructions per second for all plugins, per node. Publishes above the
    /// limit wait up to two seconds, and are then rejected. Default: unlimited.
    #[serde(
        default,
        deserialize_with = "crate::whole::optional",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(nullable = false, minimum = 1_000_000)]
    pub fuel_per_second: Option<u64>,
    /// Where events go.
    pub to: Destinations,
    /// When the subscription runs.
    #[serde(default, skip_serializing_if = "Run::is_at_publish")]
    #[schema(required = false)]
    pub run: Run,
    /// The first event of an asynchronous subscription (`run: from_events`). Default: the next
    /// published event. Changing it later has no effect; use a replay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub start: Option<Start>,
    /// What happens when the plugin fails on an event.
    #[serde(default)]
    pub on_failure: OnFailure,
    /// A paused subscription parks every matching event; a redrive delivers them later.
    #[serde(default)]
    pub paused: bool,
    /// Delivers events as SNS notifications. Default: unchanged events.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub notification: Option<Box<Notification>>,
    /// Client-defined labels. The broker stores them and does not interpret them.
    #[serde(default, skip_serializing_if = "Labels::is_empty")]
    #[schema(required = false)]
    pub labels: Labels,
}

/// What happens when a plugin fails on an event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum OnFailure {
    /// The event waits in the subscription's parked list and can be redriven.
    #[default]
    Park,
    /// The subscription drops the event.
    Skip,
    /// The publish of this event is rejected with 422 `rejected_by_plugin`, or with 503
    /// `deferred_by_plugin` if the plugin reports that a retry may succeed.
    Reject,
    /// The event is retried up to ten times with backoff, and then parked. Later events wait, which
    /// preserves their order. Only for an asynchronous subscription.
    Retry,
    /// The subscription stops at the event until the plugin succeeds. It is retried every 30
    /// seconds, and whenever the subscription changes. Only for an asynchronous subscription.
    Stop,
}

impl SubscriptionConfig {
    /// Whether the consumer has yet to confirm the subscription.
    #[must_use]
    pub fn is_pending(&self) -> bool {
        self.notification
            .as_ref()
            .is_some_and(|notification| notification.pending)
    }

    /// Whether the queues that the subscription leads to may be missing.
    #[must_use]
    pub fn allows_missing_queues(&self) -> bool {
        self.notification
            .as_ref()
            .is_some_and(|notification| notification.loose)
    }

    /// The queue for events that arrive while the subscription's queue is missing.
    #[must_use]
    pub fn dead_letter(&self) -> Option<&Name> {
        self.notification.as_ref()?.dead_letter.as_ref()
    }

    /// Validates the configuration, as far as possible without the catalog and the plugin.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        let mut problems = self
            .filter
            .as_ref()
            .map(FilterConfig::problems)
            .unwrap_or_default();
        problems.extend(self.to.problem(""));
        problems.extend(self.fields().problem(false));

        let plugins = self.located_plugins();
        problems.extend(plugins.filter_map(|(pointer, plugin)| plugin.problem(&pointer)));
        if let Some(fuel) = self.fuel_per_second
            && fuel < limit::FUEL_PER_SECOND_MIN
        {
            let detail = format!("must be {} or more, got {fuel}", limit::FUEL_PER_SECOND_MIN);
            problems.push(Problem::new("/fuel_per_second", "out_of_range", detail));
        }

        problems.extend(self.canary.iter().flat_map(Canary::problems));
        let notification = self.notification.as_deref().into_iter();
        problems.extend(notification.flat_map(Notification::problems));
        problems.extend(self.labels.problems());

        let has_plugins = self.all_plugins().next().is_some();
        if let Some(canary) = &self.canary
            && canary.filter.is_none()
            && canary.to.is_none()
            && !has_plugins
        {
            let detail = "neither the subscription nor its canary has a plugin, and the canary has \
                 no filter or destinations of its own";
            problems.push(Problem::new("/canary", "invalid_value", detail));
        }
        if self.unmatched && has_plugins {
            let detail = "an `unmatched` subscription cannot have a plugin: send to a topic \
                 whose subscriptions have one";
            problems.push(Problem::new("/plugin", "conflicting_settings", detail));
        }

        problems.extend(self.run_problems());
        problems
    }

    /// The problems of settings that conflict with `run`.
    fn run_problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        let mut conflict = |pointer: &str, detail: &str| {
            problems.push(Problem::new(pointer, "conflicting_settings", detail));
        };

        if self.run.is_at_publish() {
            if self.start.is_some() {
                conflict("/start", "a start position requires `run: from_events`");
            }
            if matches!(self.on_failure, OnFailure::Retry | OnFailure::Stop) {
                let detail =
                    "this setting would block publishers, so it requires `run: from_events`";
                conflict("/on_failure", detail);
            }
            return problems;
        }

        // An asynchronous subscription runs after the publish has been accepted.
        if self.on_failure == OnFailure::Reject {
            let detail = "the events are already published and cannot be rejected: use park, \
                 skip, retry or stop";
            conflict("/on_failure", detail);
        }
        if self.unmatched {
            let detail = "unmatched events are determined at publish time: omit `run`";
            conflict("/unmatched", detail);
        }
        problems.extend(self.start.and_then(|start| start.problem("/start")));
        problems
    }

    /// The plugins of the current version, in order.
    #[must_use]
    pub fn stages(&self) -> &[PluginBinding] {
        self.fields().stages()
    }

    /// The fields that hold the current version.
    #[must_use]
    pub fn fields(&self) -> Fields<'_, PluginBinding> {
        Fields {
            parent: "",
            plugin: self.plugin.as_ref(),
            plugins: self.plugins.as_deref(),
        }
    }

    /// Replaces the current version.
    pub fn set_pipeline(&mut self, pipeline: Pipeline) {
        (self.plugin, self.plugins) = pipeline.into_fields();
        self.plugins.take_if(|stages| stages.is_empty());
    }

    /// Converts both versions to their stored form, in which equal versions have equal fields.
    pub fn normalize(&mut self) {
        self.set_pipeline(self.stages().into());
        let Some(canary) = &mut self.canary else {
            return;
        };
        (canary.plugin, canary.plugins) = Pipeline::from(canary.stages()).into_fields();

        // A canary stores only the destinations and the filter that differ from those in force.
        canary.to.take_if(|to| *to == self.to);
        let filter_in_force = self.filter.as_ref();
        canary.filter.take_if(|filter| {
            FilterConfig::following(filter.0.as_ref(), filter_in_force).as_ref() == filter_in_force
        });
    }

    /// The content of the version in force, which remains if a trial fails.
    #[must_use]
    pub fn routing(&self) -> Routing {
        Routing {
            filter: self.filter.clone(),
            stages: self.stages().into(),
            to: Some(self.to.clone()),
        }
    }

    /// The filter of the version whose share has an event.
    #[must_use]
    pub fn filter_for(&self, event: &Event) -> Option<&FilterConfig> {
        if let Some(canary) = &self.canary
            && canary.takes(event)
            && let Some(canary_filter) = &canary.filter
        {
            return canary_filter.0.as_ref();
        }
        self.filter.as_ref()
    }

    /// Replaces the version in force.
    pub fn set_routing(&mut self, routing: Routing) {
        self.set_pipeline(routing.stages);
        self.filter = routing.filter;
        if let Some(to) = routing.to {
            self.to = to;
        }
    }

    /// The destinations of the version on trial, or else of the current one.
    #[must_use]
    pub fn canary_to(&self) -> &Destinations {
        let canary_to = self.canary.as_ref().and_then(|canary| canary.to.as_ref());
        canary_to.unwrap_or(&self.to)
    }

    /// The destinations of both versions, possibly with duplicates.
    pub fn all_destinations(&self) -> impl Iterator<Item = DestinationRef<'_>> {
        let canary_to = self.canary.iter().filter_map(|canary| canary.to.as_ref());
        std::iter::once(&self.to)
            .chain(canary_to)
            .flat_map(Destinations::iter)
            .map(|(_, destination)| destination)
    }

    /// The plugins of the current version and of the canary.
    pub fn all_plugins(&self) -> impl Iterator<Item = &PluginBinding> {
        let canary = self.canary.iter().flat_map(Canary::stages);
        self.stages().iter().chain(canary)
    }

    /// As [`Self::all_plugins`], for changing them in place.
    pub fn all_plugins_mut(&mut self) -> impl Iterator<Item = &mut PluginBinding> {
        let canary = self.canary.iter_mut().flat_map(Canary::stages_mut);
        let listed = self.plugins.iter_mut().flatten();
        self.plugin.iter_mut().chain(listed).chain(canary)
    }

    /// As [`Self::all_plugins`], each with its JSON Pointer.
    pub fn located_plugins(&self) -> impl Iterator<Item = (String, &PluginBinding)> {
        let canary = self
            .canary
            .iter()
            .flat_map(|canary| canary.fields().located());
        self.fields().located().chain(canary)
    }

    /// The version that takes over as soon as it has migrated the state.
    #[must_use]
    pub fn migration(&self) -> Option<&[PluginBinding]> {
        let canary = self.canary.as_ref().filter(|canary| canary.migrates);
        canary.map(Canary::stages)
    }

    /// The version that handles an event.
    #[must_use]
    pub fn stages_for(&self, event: &Event) -> &[PluginBinding] {
        match &self.canary {
            Some(canary) if canary.takes(event) => canary.stages(),
            _ => self.stages(),
        }
    }
}

#[cfg(test)]
mod tests;
