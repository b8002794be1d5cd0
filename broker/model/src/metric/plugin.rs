//! The series of plugin versions.

use super::Form::{Millionths, Whole};
use super::Kind::{State, Total};
use super::Unit::{Count, Messages, Ratio, Seconds};
use super::{Metric, counted};
use crate::totals::{numbers, sums};

numbers! {
    /// What all nodes know of a plugin version.
    PluginFigures {
        /// Events that it was called with.
        events,
        /// Events that it failed on.
        failures,
        /// Events that it was called with again.
        retries,
        /// Time in its calls, in microseconds.
        run_micros,
        /// Instructions that it took.
        fuel,
        /// Its calls. Each may take [`crate::limit::PLUGIN_CALL_FUEL_MAX`] instructions: the sum of
        /// these would overflow within weeks.
        calls,
        /// Lines that it wrote to its log.
        log_lines,
        /// On what share of the last events it failed, in millionths.
        failure_ratio,
        /// How much of the granted instructions the last calls took, in millionths.
        fuel_ratio,
    }
}

type Row = Metric<PluginFigures>;

// `/metrics` has the others, by subscription.
counted! { PluginFigures, "plugin", [
    ("failure_ratio", "On what share of the last events the plugin failed."),
    ("fuel_ratio", "How much of the instructions that a call may take the last calls took."),
], [
    Row::new("events", Total, Messages, Whole, |it| it.events, "Events that the plugin was called with"),
    Row::new("failures", Total, Messages, Whole, |it| it.failures, "Events that the plugin failed on"),
    Row::new("failure_ratio", State, Ratio, Millionths, |it| it.failure_ratio, "On what share of the last events the plugin failed; 0 when there were none").export("failure_ratio", "", ""),
    Row::new("retries", Total, Messages, Whole, |it| it.retries, "Events that the plugin was called with again, since it asked for that"),
    Row::new("run_seconds", Total, Seconds, Millionths, |it| it.run_micros, "Time in calls of the plugin, waiting included"),
    Row::new("fuel", Total, Count, Whole, |it| it.fuel, "WebAssembly instructions of the plugin"),
    Row::new("fuel_ratio", State, Ratio, Millionths, |it| it.fuel_ratio, "How much of the instructions that a call may take the last calls took").export("fuel_ratio", "", ""),
    Row::new("log_lines", Total, Count, Whole, |it| it.log_lines, "Lines that the plugin wrote to its log"),
]}
