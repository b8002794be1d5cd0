#![allow(clippy::unwrap_used)]

use millrace_model::GroupId;
use millrace_model::admin::layout::NodeEntry;
use millrace_model::admin::scrub::Deadline;
use millrace_model::log::command::CatalogCommand;
use millrace_model::ports::CatalogCopy;

use super::*;

struct Cluster(Box<dyn CatalogCopy>);

impl Cluster {
    fn new() -> Self {
        Self(Machine::copy_catalog(Arc::default()))
    }

    fn scrubs(&self) -> Arc<Scrubs> {
        Arc::clone(&self.0.current().scrubs)
    }

    /// Returns whether the command was accepted.
    fn run(&mut self, command: CatalogCommand, now_ms: u64) -> bool {
        let outcome = self.0.change(command, Timestamp(now_ms)).unwrap();
        !matches!(outcome, Outcome::Refused(_))
    }

    fn order(&mut self, command: ScrubCommand) {
        assert!(self.run(CatalogCommand::Scrub(command), 0));
    }

    fn report(&mut self, node: u64, wants_turn: bool, now_ms: u64) -> bool {
        let command = ScrubCommand::Report {
            node,
            incarnation: "first".to_owned(),
            obstacle: None,
            wants_turn,
        };
        self.run(CatalogCommand::Scrub(command), now_ms)
    }

    fn finish(&mut self, node: u64, layout_version: u64) {
        self.order(ScrubCommand::Finish {
            node,
            incarnation: "first".to_owned(),
            cut: self.scrubs().cut.unwrap(),
            layout_version,
            members: [1, 2].into(),
        });
    }

    fn clean_number(&self, node: u64) -> Option<u64> {
        Some(self.scrubs().record(node, "first")?.clean?.number)
    }

    /// Puts the first data group on some of the nodes 1 and 2.
    fn place(&mut self, version: u64, holders: &[u64]) {
        let entry = NodeEntry {
            incarnation: "first".to_owned(),
            zone: None,
            draining: false,
        };
        let layout = Layout {
            version,
            nodes: [(1, entry.clone()), (2, entry)].into(),
            replicas: [(GroupId::DATA, holders.iter().copied().collect())].into(),
            ..Layout::default()
        };
        assert!(self.run(CatalogCommand::SetLayout(layout), 0));
    }
}

#[test]
fn one_node_has_the_turn_to_scrub_until_it_returns_it_or_falls_silent() {
    let mut cluster = Cluster::new();
    assert!(cluster.report(1, true, 0));
    assert!(!cluster.report(2, true, 1));
    assert!(cluster.report(2, false, 2));
    assert!(cluster.report(1, true, 10));
    assert!(!cluster.report(2, true, TURN_MS));

    assert!(cluster.report(2, true, 10 + TURN_MS));
    assert!(!cluster.report(1, true, 10 + TURN_MS));
    assert!(cluster.report(2, false, 10 + TURN_MS));
    assert!(cluster.report(1, true, 10 + TURN_MS));
}

#[test]
fn scrubs_repeat_at_half_of_the_deadline_until_they_are_stopped() {
    let mut cluster = Cluster::new();
    let deadline = |since_ms| {
        let since = Timestamp(since_ms);
        ScrubCommand::SetDeadline(Deadline { seconds: 40, since })
    };
    cluster.order(deadline(1));
    cluster.order(deadline(2));
    assert_eq!(cluster.scrubs().deadline.unwrap().since, Timestamp(1));

    for (now_ms, number, copy_ms) in [(0, 1, 10_000), (19_999, 1, 10_000), (20_000, 2, 30_000)] {
        let at = Timestamp(now_ms);
        cluster.order(ScrubCommand::Repeat { at });
        let cut = cluster.scrubs().cut.unwrap();
        assert_eq!((cut.number, cut.copy_at.0), (number, copy_ms));
    }

    cluster.order(ScrubCommand::Stop);
    let at = Timestamp(90_000);
    cluster.order(ScrubCommand::Repeat { at });
    assert_eq!(cluster.scrubs().cut, None);
}

#[test]
fn a_new_replica_makes_a_scrubbed_node_as_unclean_as_its_source() {
    let mut cluster = Cluster::new();
    cluster.place(1, &[1]);
    cluster.order(ScrubCommand::Start { at: Timestamp(1) });
    cluster.finish(1, 1);
    cluster.finish(2, 1);
    cluster.order(ScrubCommand::Start { at: Timestamp(2) });
    cluster.finish(2, 1);
    assert_eq!(cluster.clean_number(2), Some(2));

    cluster.place(2, &[1, 2]);
    assert_eq!(cluster.clean_number(2), Some(1));
    cluster.finish(2, 1);
    assert_eq!(
        cluster.clean_number(2),
        Some(1),
        "it began without the replica"
    );
    cluster.finish(2, 2);
    assert_eq!(cluster.clean_number(2), Some(2));

    let scrubs = cluster.scrubs();
    assert_eq!(scrubs.pending_cut(2, "first"), None);
    assert_eq!(scrubs.pending_cut(2, "replaced"), scrubs.cut);
}
