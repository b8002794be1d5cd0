//! Tests of the aggregation of reports.

use millrace_model::observe::metric::{QueueStats, ReceiverStats};
use millrace_model::observe::report::Counts;
use millrace_model::watch::{Range, TimeSeries};
use millrace_model::{QueueId, Timestamp};

use super::*;

/// Remembers what is in the registry.
struct RegistryWatch(Arc<StatsRegistry>);

impl Watch for RegistryWatch {
    fn now(&self, resource: StatsKey) -> Option<Vec<u64>> {
        self.0.get(resource)
    }

    fn past(&self, _: StatsKey, _: Range) -> TimeSeries {
        TimeSeries::default()
    }
}

fn report(started_at: u64, events: u64, failures: u64) -> Option<Report> {
    let stats = PluginStats {
        events,
        failures,
        ..PluginStats::default()
    };
    Some(Report {
        started_at: Timestamp(started_at),
        node: NodeStats {
            up: 1,
            disk_used: 7,
            ..NodeStats::default()
        },
        groups: vec![(
            GroupId::DATA,
            GroupStats {
                has_leader: 1,
                lag_entries: 3,
                ..GroupStats::default()
            },
        )],
        counts: Counts {
            plugins: BTreeMap::from([("router@1".to_owned(), stats)]),
            ..Counts::default()
        },
        ..Report::default()
    })
}

#[test]
fn cluster_counters_never_fall_when_a_node_restarts_or_is_silent() {
    let registry = Arc::new(StatsRegistry::default());
    let (mut aggregator, watch) = (
        Aggregator::new(Arc::clone(&registry)),
        RegistryWatch(Arc::clone(&registry)),
    );
    let mut look = |reports: [Option<Report>; 2]| {
        let reports = BTreeMap::from_iter((1..).zip(reports));
        // The revision stays, so that nothing is sought that is gone.
        aggregator.revision = Some(Revision(0));
        aggregator.add(0, reports, &[GroupId::DATA], &Catalog::default(), &watch);
        let read = |resource| registry.get(resource);
        let plugin = read(StatsKey::plugin("router@1")).and_then(|it| PluginStats::read(&it));
        let node = read(StatsKey::Node(2)).and_then(|it| NodeStats::read(&it));
        let group = read(StatsKey::Group(GroupId::DATA)).and_then(|it| GroupStats::read(&it));
        let (plugin, node) = (plugin.expect("one"), node.expect("one"));
        let group = group.expect("one");
        (
            plugin.events,
            plugin.failure_ratio,
            node.up,
            node.disk_used,
            group.has_leader,
            group.lag_entries,
        )
    };
    // Node 2 has run for long when this one begins to ask.
    assert_eq!(
        look([report(1, 0, 0), report(1, 100, 50)]),
        (0, 0, 1, 7, 1, 3)
    );
    assert_eq!(
        look([report(1, 10, 0), report(1, 110, 55)]),
        (20, 250_000, 1, 7, 1, 3)
    );
    assert_eq!(look([report(1, 10, 0), None]), (20, 250_000, 0, 7, 1, 3));
    assert_eq!(look([None, None]), (20, 0, 0, 7, 0, 3));
    // It was away for a moment, and restarts then.
    assert_eq!(look([report(1, 10, 0), report(1, 130, 55)]).0, 40);
    assert_eq!(look([report(1, 10, 0), report(2, 5, 0)]).0, 45);
}

#[test]
fn the_figures_of_a_plugin_go_on_after_any_number_of_calls() {
    let figures = |calls, fuel| PluginStats {
        calls,
        fuel,
        ..PluginStats::default()
    };
    let before = figures(20_000_000_000, u64::MAX);
    let more = figures(4, limit::PLUGIN_CALL_FUEL_MAX);
    let now = with_shares(before, more, PluginStats::default());
    assert_eq!((now.calls, now.fuel_ratio), (20_000_000_004, 250_000));
}

#[test]
fn consumers_at_any_node_count_for_the_queue() {
    let registry = Arc::new(StatsRegistry::default());
    let (mut aggregator, watch) = (
        Aggregator::new(Arc::clone(&registry)),
        RegistryWatch(Arc::clone(&registry)),
    );
    let reported = |receives, waiting| {
        let stats = ReceiverStats {
            receives,
            waiting,
            ..ReceiverStats::default()
        };
        Some(Report {
            receivers: BTreeMap::from([(QueueId(7), stats)]),
            ..Report::default()
        })
    };
    let mut look = |at, reports: [Option<Report>; 2]| {
        let reports = BTreeMap::from_iter((1..).zip(reports));
        aggregator.revision = Some(Revision(0));
        aggregator.add(at, reports, &[], &Catalog::default(), &watch);
        let stats = registry.get(StatsKey::Queue(QueueId(7))).expect("a queue");
        let receivers = QueueStats::read(&stats).expect("figures").receivers;
        (receivers.receives, receivers.waiting, receivers.received_at)
    };
    assert_eq!(look(5, [reported(10, 1), reported(5, 2)]), (0, 3, 0));
    assert_eq!(look(10, [reported(12, 0), reported(6, 2)]), (3, 2, 10));
    assert_eq!(look(15, [reported(12, 1), None]), (3, 1, 10));
}
