//! [`Stats`]: plugin counters by version and subscription.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use millrace_model::messaging::decision::Verdict;
use millrace_model::observe::metric::{PluginStats, Stats as _};
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeCounterValue, NoLabelSet};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::{self, MetricType};
use prometheus_client::registry::Registry;

use crate::observe::owner::Owner;

/// Most distinct failure codes for one plugin version. Further codes count as `other`.
const CODES_MAX: usize = 32;

/// Most distinct label sets. Further topics and subscriptions count as `other`.
const SETS_MAX: usize = 1_000;

/// The label value for everything beyond these limits.
const OTHER: &str = "other";

/// The labels of a set of counters: plugin version, topic and subscription.
type Labels = [String; 3];

/// Counters of a plugin version for one subscription.
#[derive(Debug, Default)]
pub(crate) struct Stats {
    batches: AtomicU64,
    /// The total instruction budget of all calls, in multiples of the per-call limit.
    units: AtomicU64,
    events: AtomicU64,
    run_ns: AtomicU64,
    fuel: AtomicU64,
    /// Events by [`Verdict`].
    outcomes: [AtomicU64; OUTCOMES.len()],
    retries: AtomicU64,
    impure: AtomicU64,
    replacements: AtomicU64,
    lines: AtomicU64,
    lines_lost: AtomicU64,
    failures: Mutex<BTreeMap<String, u64>>,
}

/// The decisions about an event that are counted.
const OUTCOMES: [Verdict; 4] = [
    Verdict::Delivered,
    Verdict::Dropped,
    Verdict::Parked,
    Verdict::Rejected,
];

impl Stats {
    /// Counts a call, successful or not, that used `fuel` instructions.
    pub(crate) fn ran(&self, events: usize, units: u32, time: Duration, fuel: u64) {
        self.units.fetch_add(units.into(), Ordering::Relaxed);
        self.fuel.fetch_add(fuel, Ordering::Relaxed);
        self.batches.fetch_add(1, Ordering::Relaxed);
        self.events.fetch_add(events as u64, Ordering::Relaxed);
        self.run_ns.fetch_add(
            u64::try_from(time.as_nanos()).unwrap_or(u64::MAX),
            Ordering::Relaxed,
        );
    }

    /// Counts the outcome of an event.
    pub(crate) fn decided(&self, outcome: Verdict) {
        if let Some(at) = OUTCOMES.iter().position(|counted| *counted == outcome) {
            self.outcomes[at].fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Counts the retry of an event.
    pub(crate) fn tried_again(&self) {
        self.retries.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts that the plugin was found to keep state between events.
    pub(crate) fn found_impure(&self) {
        self.impure.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts an instance that is replaced because of its memory.
    pub(crate) fn replaced(&self) {
        self.replacements.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts written and lost log lines.
    pub(crate) fn logged(&self, lines: u64, lost: u64) {
        self.lines.fetch_add(lines, Ordering::Relaxed);
        self.lines_lost.fetch_add(lost, Ordering::Relaxed);
    }

    /// Counts a failed event.
    pub(crate) fn failed(&self, code: &str) {
        let mut failures = self.failures.lock();
        let has_own_label = failures.contains_key(code) || failures.len() < CODES_MAX;
        let label = if has_own_label { code } else { OTHER };
        *failures.entry(label.to_owned()).or_default() += 1;
    }
}

/// One series for each result.
type Results = metrics::family::Family<[(&'static str, &'static str); 1], Counter>;

/// Counters of the compiler.
#[derive(Debug, Default)]
pub(crate) struct CompilerStats {
    compilations: Results,
    compile_seconds: Counter<f64, AtomicU64>,
    loads: Results,
}

impl CompilerStats {
    /// Registers the counters, each starting at 0.
    pub(crate) fn register(&self, registry: &mut Registry) {
        for result in ["compiled", "failed"] {
            drop(self.compilations.get_or_create(&[("result", result)]));
        }
        for result in ["loaded", "damaged"] {
            drop(self.loads.get_or_create(&[("result", result)]));
        }

        registry.register(
            "millrace_plugin_compilations",
            "Plugin compilations on this node, by result",
            self.compilations.clone(),
        );
        registry.register(
            "millrace_plugin_compile_seconds",
            "Time spent compiling plugins on this node",
            self.compile_seconds.clone(),
        );
        registry.register(
            "millrace_plugin_cache_loads",
            "Compiled plugins loaded from this node's disk cache, by result; corrupt entries are \
             recompiled",
            self.loads.clone(),
        );
    }

    /// Counts a finished compilation.
    pub(crate) fn compiled(&self, is_good: bool, time: Duration) {
        self.compile_seconds.inc_by(time.as_secs_f64());
        let result = if is_good { "compiled" } else { "failed" };
        self.compilations.get_or_create(&[("result", result)]).inc();
    }

    /// Counts a component that was loaded from disk.
    pub(crate) fn loaded(&self) {
        self.loads.get_or_create(&[("result", "loaded")]).inc();
    }

    /// Counts a corrupt component on disk.
    pub(crate) fn damaged(&self) {
        self.loads.get_or_create(&[("result", "damaged")]).inc();
    }
}

/// The counters of the plugins that ran since the start. Counters that no binding uses any more are
/// dropped when there are too many.
#[derive(Debug, Default)]
pub(crate) struct AllStats(Mutex<BTreeMap<Labels, Arc<Stats>>>);

impl AllStats {
    /// The counters of `plugin` (`name@version`) for its owner.
    pub(crate) fn of(&self, plugin: &str, owner: &Owner) -> Arc<Stats> {
        let labels = [plugin, &owner.topic, &owner.subscription].map(str::to_owned);
        let mut by_labels = self.0.lock();
        if by_labels.len() >= SETS_MAX && !by_labels.contains_key(&labels) {
            by_labels.retain(|_, stats| Arc::strong_count(stats) > 1);
        }

        let has_own_labels = by_labels.len() < SETS_MAX || by_labels.contains_key(&labels);
        let labels = if has_own_labels {
            labels
        } else {
            [plugin, OTHER, OTHER].map(str::to_owned)
        };
        Arc::clone(by_labels.entry(labels).or_default())
    }

    /// The stats of each plugin version over all subscriptions.
    pub(crate) fn snapshot(&self) -> BTreeMap<String, PluginStats> {
        let by_labels = self.0.lock();
        let mut sums = BTreeMap::<_, PluginStats>::new();
        for ([plugin, ..], stats) in by_labels.iter() {
            let sum = sums.entry(plugin.clone()).or_default();
            *sum = sum.combine(stats.snapshot());
        }
        sums
    }
}

/// Selects one counter of a [`Stats`].
type Select = fn(&Stats) -> &AtomicU64;

/// The counters that have no further label: name, help, and value.
const PLAIN_COUNTERS: [(&str, &str, Select); 8] = [
    (
        "batches",
        "Plugin calls, each with one or more events.",
        |stats| &stats.batches,
    ),
    ("events", "Events passed to a plugin.", |stats| {
        &stats.events
    }),
    (
        "fuel",
        "WebAssembly instructions executed by a plugin.",
        |stats| &stats.fuel,
    ),
    (
        "retries",
        "Events passed to a plugin again because it requested a retry.",
        |stats| &stats.retries,
    ),
    (
        "impure",
        "Times a plugin was found to keep state between events.",
        |stats| &stats.impure,
    ),
    (
        "replacements",
        "Plugin instances that were replaced because their memory grew.",
        |stats| &stats.replacements,
    ),
    ("log_lines", "Log lines written by a plugin.", |stats| {
        &stats.lines
    }),
    (
        "log_lines_lost",
        "Plugin log lines dropped by the rate limit.",
        |stats| &stats.lines_lost,
    ),
];

impl Collector for AllStats {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let stats = self.0.lock();
        let page = &mut encoder;

        for (name, help, select) in PLAIN_COUNTERS {
            let values =
                |stats: &Stats| vec![(String::new(), select(stats).load(Ordering::Relaxed))];
            family(page, name, help, None, &stats, values)?;
        }

        let seconds = |stats: &Stats| {
            let time = Duration::from_nanos(stats.run_ns.load(Ordering::Relaxed));
            vec![(String::new(), time.as_secs_f64())]
        };
        let help = "Time spent in plugin calls, including waiting.";
        family(page, "run_seconds", help, None, &stats, seconds)?;

        let help = "Events passed to a plugin, by outcome.";
        family(
            page,
            "outcomes",
            help,
            Some("outcome"),
            &stats,
            Stats::outcomes,
        )?;

        let help = "Events that a plugin failed on, by code.";
        family(
            page,
            "failures",
            help,
            Some("code"),
            &stats,
            Stats::failures,
        )
    }
}

impl Stats {
    fn snapshot(&self) -> PluginStats {
        let read = |count: &AtomicU64| count.load(Ordering::Relaxed);
        PluginStats {
            events: read(&self.events),
            failures: self.failures().iter().map(|(_, count)| count).sum(),
            retries: read(&self.retries),
            run_micros: read(&self.run_ns) / 1_000,
            fuel: read(&self.fuel),
            calls: read(&self.units),
            log_lines: read(&self.lines),
            ..PluginStats::default()
        }
    }

    fn outcomes(&self) -> Vec<(String, u64)> {
        OUTCOMES
            .iter()
            .zip(&self.outcomes)
            .map(|(outcome, count)| (outcome, count.load(Ordering::Relaxed)))
            .filter(|(_, count)| *count > 0)
            .map(|(outcome, count)| (outcome.as_str().to_owned(), count))
            .collect()
    }

    fn failures(&self) -> Vec<(String, u64)> {
        self.failures
            .lock()
            .iter()
            .map(|(code, count)| (code.clone(), *count))
            .collect()
    }
}

/// Encodes one counter for each label set, or several that differ in `extra_label`.
fn family<N: EncodeCounterValue>(
    page: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    extra_label: Option<&str>,
    stats: &BTreeMap<Labels, Arc<Stats>>,
    values: impl Fn(&Stats) -> Vec<(String, N)>,
) -> fmt::Result {
    let name = format!("millrace_plugin_{name}");
    let mut family = page.encode_descriptor(&name, help, None, MetricType::Counter)?;
    for ([plugin, topic, subscription], stats) in stats {
        for (word, value) in values(stats) {
            let mut labels = vec![
                ("plugin", plugin.as_str()),
                ("topic", topic),
                ("subscription", subscription),
            ];
            labels.extend(extra_label.map(|label| (label, word.as_str())));
            let mut counter = family.encode_family(&labels)?;
            counter.encode_counter::<NoLabelSet, _, u64>(&value, None)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observe::fuel_account::FuelAccount;

    #[test]
    fn there_are_so_many_sets_of_labels_and_then_others() {
        let all = AllStats::default();
        let owner = |at: usize| Owner {
            topic: "t".to_owned(),
            subscription: at.to_string(),
            account: Arc::new(FuelAccount::new(None)),
        };
        let kept: Vec<_> = (0..SETS_MAX).map(|at| all.of("p@1", &owner(at))).collect();
        let further = all.of("p@1", &owner(SETS_MAX));
        further.decided(Verdict::Parked);
        further.failed("plugin_trap");
        assert_eq!(all.snapshot()["p@1"], further.snapshot(), "alarms see it");
        let others = all.of("p@1", &owner(SETS_MAX + 1));
        assert_eq!(others.outcomes(), [("parked".to_owned(), 1)]);
        assert!(kept.iter().all(|own| own.outcomes().is_empty()));
        drop(kept);
        assert!(!Arc::ptr_eq(&others, &all.of("p@1", &owner(SETS_MAX))));
    }
}
