//! The series of plugin versions.

use super::Encoding::{Millionths, Whole};
use super::Kind::{State, Total};
use super::Unit::{Count, Messages, Ratio, Seconds};
use super::{Metric, impl_stats};
use crate::messaging::totals::{numbers, sums};

numbers! {
    /// The stats of a plugin version, over all nodes.
    PluginStats {
        /// Events that it was called with.
        events,
        /// Events that it failed on.
        failures,
        /// Events that were retried.
        retries,
        /// Time in its calls, in microseconds.
        run_micros,
        /// Instructions that it executed.
        fuel,
        /// Its calls, each counted once per [`crate::limit::PLUGIN_CALL_FUEL_MAX`] instructions
        /// granted. The sum of the instructions would overflow within weeks.
        calls,
        /// Lines that it wrote to its log.
        log_lines,
        /// The share of recent events on which it failed, in millionths.
        failure_ratio,
        /// The share of the granted instructions that recent calls used, in millionths.
        fuel_ratio,
    }
}

type Row = Metric<PluginStats>;

// `/metrics` has the others, by subscription.
impl_stats! { PluginStats, "plugin", [
    ("failure_ratio", "Share of recent events on which the plugin failed."),
    ("fuel_ratio", "Instructions used by recent calls, as a share of the limit per call."),
], [
    Row::new("events", Total, Messages, Whole, |stats| stats.events, "Events passed to the plugin"),
    Row::new("failures", Total, Messages, Whole, |stats| stats.failures, "Events that the plugin failed on"),
    Row::new("failure_ratio", State, Ratio, Millionths, |stats| stats.failure_ratio, "Share of recent events on which the plugin failed; 0 if there were none").export("failure_ratio", "", ""),
    Row::new("retries", Total, Messages, Whole, |stats| stats.retries, "Events retried at the plugin's request"),
    Row::new("run_seconds", Total, Seconds, Millionths, |stats| stats.run_micros, "Time spent in plugin calls, including waiting"),
    Row::new("fuel", Total, Count, Whole, |stats| stats.fuel, "WebAssembly instructions executed by the plugin"),
    Row::new("fuel_ratio", State, Ratio, Millionths, |stats| stats.fuel_ratio, "Instructions used by recent calls, as a share of the limit per call").export("fuel_ratio", "", ""),
    Row::new("log_lines", Total, Count, Whole, |stats| stats.log_lines, "Lines that the plugin wrote to its log"),
]}
