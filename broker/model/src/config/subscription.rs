//! Subscriptions: topic → optional filter → optional plugins → one or several destinations.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::base::digest::{Digest, Digester};
use crate::base::labels::Labels;
use crate::base::name::Name;
use crate::config::guard::Guard;
pub use crate::config::pipeline::PluginBinding;
use crate::config::pipeline::{Fields, Pipeline};
use crate::event::Event;
use crate::filter::FilterConfig;
use crate::jobs::cursor::{Run, Start};
use crate::limit;
use crate::messaging::notification::Notification;
use crate::problem::{self, Problem};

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

/// A plugin version that is tested on a share of the events, or alongside the current one.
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
            share_percent,
            guard,
            migrates: false,
        }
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
        problems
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
        self.notification.as_ref().is_some_and(|it| it.pending)
    }

    /// Whether the queues that the subscription leads to may be missing.
    #[must_use]
    pub fn is_loose(&self) -> bool {
        self.notification.as_ref().is_some_and(|it| it.loose)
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
        if let Some(fuel) = self
            .fuel_per_second
            .filter(|it| *it < limit::FUEL_PER_SECOND_MIN)
        {
            let detail = format!("must be {} or more, got {fuel}", limit::FUEL_PER_SECOND_MIN);
            problems.push(Problem::new("/fuel_per_second", "out_of_range", detail));
        }
        problems.extend(self.canary.iter().flat_map(Canary::problems));
        let notification = self.notification.as_deref().into_iter();
        problems.extend(notification.flat_map(Notification::problems));
        problems.extend(self.labels.problems());
        let has_plugins = self.all_plugins().next().is_some();
        if self.canary.is_some() && !has_plugins {
            let detail = "neither the subscription nor its canary has a plugin";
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
        let behind = matches!(self.on_failure, OnFailure::Retry | OnFailure::Stop);
        if self.run.is_at_publish() {
            if self.start.is_some() {
                conflict("/start", "a start position requires `run: from_events`");
            }
            if behind {
                let detail =
                    "this setting would block publishers, so it requires `run: from_events`";
                conflict("/on_failure", detail);
            }
            return problems;
        }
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
        if let Some(canary) = &mut self.canary {
            (canary.plugin, canary.plugins) = Pipeline::from(canary.stages()).into_fields();
            canary.to.take_if(|to| *to == self.to);
        }
    }

    /// The destinations of the version on trial, or else of the current one.
    #[must_use]
    pub fn canary_to(&self) -> &Destinations {
        let own = self.canary.as_ref().and_then(|it| it.to.as_ref());
        own.unwrap_or(&self.to)
    }

    /// The destinations of both versions, possibly with duplicates.
    pub fn all_destinations(&self) -> impl Iterator<Item = DestinationRef<'_>> {
        let canary = self.canary.iter().filter_map(|it| it.to.as_ref());
        let both = std::iter::once(&self.to).chain(canary);
        both.flat_map(Destinations::iter).map(|(_, to)| to)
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
        let canary = self.canary.iter().flat_map(|it| it.fields().located());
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

/// The name under which a plugin sees a subscription's single, unnamed destination.
pub const DESTINATION_DEFAULT: &str = "default";

impl Destinations {
    /// Validates the field `to` of the object at the JSON Pointer `parent`.
    #[must_use]
    pub fn problem(&self, parent: &str) -> Option<Problem> {
        let most = limit::DESTINATIONS_MAX;
        (!(1..=most).contains(&self.iter().count())).then(|| {
            let detail = format!("must name 1 to {most} destinations");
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
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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

#[cfg(test)]
mod tests;
