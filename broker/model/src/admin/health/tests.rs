use std::time::Duration;

use super::*;

const DATA: GroupId = GroupId::DATA;
const MINUTE: Duration = Duration::from_secs(60);

/// Healthy nodes with one group, which node 2 leads.
struct Cluster {
    nodes: BTreeMap<u64, NodeFacts>,
    group: GroupFacts,
}

impl Cluster {
    fn of(size: u64) -> Self {
        let vitals = Vitals {
            connected_for: MINUTE,
            last_sync: Some(Duration::from_millis(2)),
            replicas: [(DATA, ReplicaVitals::default())].into(),
            ..Vitals::default()
        };
        let node = NodeFacts {
            vitals: Some(vitals),
            ..NodeFacts::default()
        };
        let member = MemberFacts {
            role: Role::Voter,
            is_heard: Some(true),
            lag: Some(0),
        };
        Self {
            nodes: (1..=size).map(|number| (number, node.clone())).collect(),
            group: GroupFacts {
                leader: Some(2),
                wanted_voters: 3,
                members: (1..=size).map(|number| (number, member)).collect(),
            },
        }
    }

    fn vitals(&mut self, node: u64) -> &mut Vitals {
        let facts = self.nodes.get_mut(&node).expect("a member");
        facts.vitals.as_mut().expect("a report")
    }

    fn replica(&mut self, node: u64) -> &mut ReplicaVitals {
        self.vitals(node).replicas.entry(DATA).or_default()
    }

    fn member(&mut self, node: u64) -> &mut MemberFacts {
        self.group.members.entry(node).or_default()
    }

    fn cut(&mut self, first: u64, second: u64) {
        self.vitals(first).unreached.insert(second, MINUTE);
        self.vitals(second).unreached.insert(first, MINUTE);
    }

    fn stop(&mut self, node: u64) {
        self.nodes.insert(node, NodeFacts::default());
        self.member(node).is_heard = Some(false);
    }

    fn health(&self) -> Health {
        assess(&self.nodes, &[(DATA, self.group.clone())].into())
    }

    fn unready(&self) -> Vec<u64> {
        let health = self.health();
        health
            .nodes()
            .filter(|node| !health.unreadiness(*node).is_empty())
            .collect()
    }

    fn stoppable(&self) -> Vec<u64> {
        let health = self.health();
        health
            .nodes()
            .filter(|node| health.stop_obstacles(*node).is_empty())
            .collect()
    }
}

#[test]
fn each_sickness_of_node_3_has_its_verdict() {
    use Condition as C;
    // The sickness, its name, the copies, the nodes that may stop, and those that yield clients.
    type Row = (fn(&mut Cluster), C, usize, &'static [u64], &'static [u64]);
    #[rustfmt::skip]
    let table: [Row; 11] = [
        (|all| all.vitals(3).is_full = true, C::FullDisk, 3, &[3], &[3]),
        (|all| all.vitals(3).sync_time = SLOW_SYNC * 2, C::SlowDisk, 3, &[1, 2, 3], &[]),
        (|all| all.vitals(3).sync_time = LATE_WRITE, C::VerySlowDisk, 3, &[3], &[3]),
        (|all| all.vitals(3).writing_for = MINUTE, C::StalledDisk, 2, &[3], &[3]),
        (|all| all.vitals(3).phase = Phase::RolledBack, C::RolledBack, 2, &[3], &[]),
        (|all| all.vitals(3).phase = Phase::Stopping, C::Stopping, 3, &[3], &[]),
        (|all| all.replica(3).damage = Some(String::new()), C::Damaged, 2, &[1, 2, 3], &[]),
        (|all| all.replica(3).lapse = Some(ReplicaProblem::Behind(None)), C::Behind, 2, &[3], &[3]),
        (|all| all.member(3).role = Role::Learner, C::Joining, 2, &[3], &[3]),
        (|all| all.cut(1, 3), C::CutOff, 3, &[1, 3], &[1, 3]),
        (|all| all.stop(3), C::Silent, 2, &[3], &[]),
    ];

    for (sicken, condition, copies, stoppable, unready) in table {
        let mut cluster = Cluster::of(3);
        sicken(&mut cluster);
        let health = cluster.health();

        assert_eq!(health.replica(DATA, 3).rank(), Some(condition));
        assert_eq!(health.replica(DATA, 2).rank(), None, "{condition:?}");
        assert_eq!(health.fewest_copies(), Some(copies), "{condition:?}");
        assert_eq!(cluster.stoppable(), stoppable, "{condition:?}");
        assert_eq!(cluster.unready(), unready, "{condition:?}");
    }
}

#[test]
fn the_nodes_that_are_best_off_stay_ready() {
    let mut cluster = Cluster::of(3);
    cluster.vitals(1).is_full = true;
    cluster.vitals(2).is_full = true;
    assert_eq!(cluster.unready(), [1, 2]);

    cluster.vitals(3).is_full = true;
    assert!(cluster.unready().is_empty());

    cluster.replica(3).lapse = Some(ReplicaProblem::Behind(Some(9)));
    assert_eq!(cluster.unready(), [3]);

    cluster.stop(3);
    assert!(cluster.unready().is_empty());
}

#[test]
fn equally_slow_disks_keep_no_node_from_leading_or_stopping() {
    let mut cluster = Cluster::of(3);
    for node in 1..=3 {
        cluster.vitals(node).sync_time = VERY_SLOW_SYNC;
    }
    let health = cluster.health();
    assert!(health.node(3).has(Condition::SlowSyncs));
    assert_eq!(health.replica(DATA, 3).rank(), None);
    assert_eq!(cluster.stoppable(), [1, 2, 3]);
}

#[test]
fn a_leader_leaves_only_for_a_voter_that_is_better_off() {
    let mut cluster = Cluster::of(5);
    cluster.vitals(1).is_full = true;
    cluster.vitals(2).is_full = true;
    cluster.vitals(2).failed_transfers.insert(3);
    cluster.member(4).lag = Some(LAG_MAX + 1);
    cluster.vitals(5).sync_time = SLOW_SYNC * 2;

    let health = cluster.health();
    let reason = health
        .replica(DATA, 2)
        .reason_to_leave()
        .expect("a full disk");
    let successors = health
        .nodes()
        .filter(|node| health.replica(DATA, *node).can_relieve(reason));
    assert_eq!(Vec::from_iter(successors), [5]);
}

#[test]
fn a_badly_connected_node_leaves_its_peers_ready() {
    let mut cluster = Cluster::of(5);
    for peer in [1, 3, 4] {
        cluster.cut(5, peer);
    }
    assert_eq!(cluster.unready(), [5]);
}

#[test]
fn a_node_that_is_still_connecting_is_not_cut_off_but_cannot_stand_in() {
    let mut cluster = Cluster::of(3);
    cluster.cut(1, 3);
    cluster.vitals(3).connected_for = Duration::from_secs(1);
    assert_eq!(cluster.health().sickness(1), None);
    assert_eq!(cluster.stoppable(), [1, 3]);
}

#[test]
fn a_firewall_in_one_direction_is_named_with_that_direction() {
    let mut outgoing = Cluster::of(3);
    outgoing.vitals(3).unreached = [(1, MINUTE), (2, MINUTE)].into();
    let health = outgoing.health();
    let text = &health.sickness(3).expect("cut off").text;
    assert!(text.starts_with("node 3 cannot connect to node"), "{text}");
    assert_eq!(outgoing.unready(), [3]);

    let mut incoming = Cluster::of(3);
    incoming.stop(3);
    incoming.vitals(1).unreached.insert(3, MINUTE);
    // A node that has just started calls before the others have connected to it.
    incoming.vitals(1).callers.insert(3, LATE_WRITE);
    assert!(!incoming.health().is_running(3));

    incoming.vitals(1).callers.insert(3, MINUTE);
    let health = incoming.health();
    let text = &health.sickness(3).expect("unreachable").text;
    assert!(text.contains("node 1 cannot connect to node 3"), "{text}");
    assert!(health.is_running(3));
    assert_eq!(incoming.stoppable(), [3]);
}

#[test]
fn lost_large_packets_are_blamed_on_the_node_that_all_lossy_links_share() {
    let mut cluster = Cluster::of(3);
    let ranks = |cluster: &Cluster| [1, 2, 3].map(|node| cluster.health().node(node).rank());
    let cut_off = Some(Condition::CutOff);

    cluster.vitals(1).lossy_peers.insert(3);
    assert_eq!(ranks(&cluster), [cut_off, None, cut_off]);

    cluster.vitals(2).lossy_peers.insert(3);
    cluster.cut(2, 3);
    assert_eq!(ranks(&cluster), [None, None, Some(Condition::LosesPackets)]);
    assert_eq!(cluster.stoppable(), [3]);
    assert_eq!(cluster.unready(), [3]);
    assert!(cluster.health().could_serve_alone(DATA, &[1, 2]));

    cluster.vitals(1).lossy_peers.insert(2);
    assert_eq!(ranks(&cluster), [cut_off; 3]);
    assert!(cluster.stoppable().is_empty());
    assert!(cluster.unready().is_empty());
    assert!(!cluster.health().could_serve_alone(DATA, &[1, 2]));
}

#[test]
fn a_stalled_leader_is_relieved_only_by_a_majority_that_works() {
    let troubles: [fn(&mut Cluster); 6] = [
        |all| all.vitals(3).is_full = true,
        |all| all.vitals(3).writing_for = MINUTE,
        |all| all.vitals(3).has_resigned = true,
        |all| all.replica(3).is_halted = true,
        |all| all.cut(1, 3),
        |all| all.stop(3),
    ];
    for (row, trouble) in troubles.into_iter().enumerate() {
        let mut cluster = Cluster::of(3);
        assert!(cluster.health().could_serve_alone(DATA, &[1, 3]));
        trouble(&mut cluster);
        assert!(!cluster.health().could_serve_alone(DATA, &[1, 3]), "{row}");
    }
}

#[test]
fn slow_disks_explain_a_missing_leader_unless_the_majority_is_missing_too() {
    let mut cluster = Cluster::of(3);
    assert_eq!(cluster.health().election_obstacle(DATA), None);

    for node in 1..=3 {
        cluster.vitals(node).sync_time = TOLERATED_SYNC;
        cluster.vitals(node).writing_for = TOLERATED_SYNC;
    }
    assert_eq!(cluster.stoppable(), [1, 2, 3]);

    cluster.stop(3);
    let health = cluster.health();
    let obstacle = health.election_obstacle(DATA).expect("a slow disk");
    assert_eq!(obstacle.condition, Condition::SlowSyncs);

    cluster.stop(2);
    assert_eq!(cluster.health().election_obstacle(DATA), None);
}

#[test]
fn a_learner_beside_enough_voters_is_ready() {
    let mut cluster = Cluster::of(4);
    cluster.member(4).role = Role::Learner;
    assert!(cluster.unready().is_empty());
}

#[test]
fn a_slow_disk_is_named_instead_of_the_lag_that_it_causes() {
    let mut cluster = Cluster::of(3);
    cluster.vitals(3).sync_time = Duration::from_millis(1_500);
    cluster.replica(3).lapse = Some(ReplicaProblem::Behind(Some(70)));
    let obstacles = cluster.health().stop_obstacles(1);
    assert_eq!(
        obstacles[0].reason,
        "node 3 waits 1500 ms for its disk at each publish"
    );
}

#[test]
fn space_is_freed_only_for_a_majority_and_only_if_that_is_enough() {
    let mut cluster = Cluster::of(3);
    let to_free =
        |cluster: &Cluster, droppable| cluster.health().space_to_free(DATA, |_| droppable);

    cluster.vitals(3).shortfall = Shortfall {
        to_target: 900,
        to_minimum: 500,
    };
    assert_eq!(to_free(&cluster, 1_000), None);

    cluster.vitals(1).shortfall = Shortfall {
        to_target: 600,
        to_minimum: 200,
    };
    assert_eq!(to_free(&cluster, 1_000), Some((1, 600)));
    assert_eq!(to_free(&cluster, 599), Some((1, 200)));
    assert_eq!(to_free(&cluster, 199), None);

    cluster.stop(1);
    assert_eq!(to_free(&cluster, 1_000), None);
}

#[test]
fn the_last_good_copy_can_neither_stop_nor_be_removed() {
    let mut cluster = Cluster::of(3);
    cluster.replica(1).damage = Some(String::new());
    assert_eq!(cluster.health().removal_obstacle(3), None);

    cluster.replica(2).damage = Some(String::new());
    assert_eq!(cluster.stoppable(), [1, 2]);
    assert_eq!(cluster.health().removal_obstacle(1), None);

    cluster.stop(3);
    assert!(cluster.health().removal_obstacle(3).is_some());
}

#[test]
fn a_node_that_its_leader_cannot_reach_is_no_copy() {
    let mut cluster = Cluster::of(3);
    cluster.group.leader = Some(1);
    cluster.cut(1, 3);
    cluster.member(3).is_heard = Some(false);

    let health = cluster.health();
    assert_eq!(health.fewest_copies(), Some(2));
    assert_eq!(
        health.stop_obstacles(2)[0].reason,
        "node 3 is cut off from the leader, node 1"
    );
}

#[test]
fn a_replica_that_differs_is_no_copy_and_gets_no_group() {
    let cases = [
        (Divergence::Outvoted(7), Condition::Outvoted, &[1, 2, 3][..]),
        (Divergence::Conflict(7), Condition::Conflict, &[3]),
    ];
    for (divergence, condition, stoppable) in cases {
        let mut cluster = Cluster::of(3);
        cluster.vitals(3).divergences.insert(DATA, divergence);
        let health = cluster.health();

        assert_eq!(
            health.sickness(3).map(|symptom| symptom.condition),
            Some(condition)
        );
        assert_eq!(health.replica(DATA, 3).rank(), Some(condition));
        assert_eq!(health.node(3).rank(), None);
        assert_eq!(health.fewest_copies(), Some(2));
        assert_eq!(cluster.stoppable(), stoppable);
    }
}

#[test]
fn a_node_with_another_catalog_leads_nothing_and_yields_its_clients() {
    let mut cluster = Cluster::of(3);
    let divergences = &mut cluster.vitals(2).divergences;
    divergences.insert(GroupId::CATALOG, Divergence::Outvoted(7));

    assert!(
        cluster
            .health()
            .replica(DATA, 2)
            .reason_to_leave()
            .is_some()
    );
    assert_eq!(cluster.health().fewest_copies(), Some(3));
    assert_eq!(cluster.unready(), [2]);
}

#[test]
fn a_dispute_raises_the_alarm_and_blames_nobody() {
    let mut cluster = Cluster::of(3);
    cluster
        .vitals(2)
        .divergences
        .insert(DATA, Divergence::Disputed(7));
    let health = cluster.health();

    assert!(health.sickness(2).is_some());
    assert_eq!(health.replica(DATA, 2).rank(), None);
    assert_eq!(health.fewest_copies(), Some(3));
}

#[test]
fn only_a_majority_of_equal_digests_decides() {
    // What the voters 1 to 3 have: a digest, none yet (`?`), or no response (`-`).
    let cases = [
        ('a', "aa?", Comparison::Agrees),
        ('a', "aab", Comparison::Agrees),
        ('b', "aab", Comparison::Outvoted),
        ('b', "aa-", Comparison::Outvoted),
        ('a', "ab?", Comparison::Open),
        ('a', "a--", Comparison::Open),
        ('a', "ab-", Comparison::Disputed),
        ('a', "abc", Comparison::Disputed),
    ];
    let digest = |letter: char| crate::base::digest::of(&[letter as u8]);
    for (own, letters, expected) in cases {
        let responses = (1..)
            .zip(letters.chars())
            .filter_map(|(voter, letter)| match letter {
                '-' => None,
                '?' => Some((voter, None)),
                letter => Some((voter, Some(digest(letter)))),
            });
        let comparison = Comparison::of(digest(own), &[1, 2, 3].into(), &responses.collect());
        assert_eq!(comparison, expected, "{own} against {letters}");
    }
}

#[test]
fn a_replacement_is_advised_only_with_a_majority() {
    let absences: [fn(&mut Cluster); 3] = [
        |cluster| cluster.stop(1),
        |cluster| cluster.vitals(1).phase = Phase::RolledBack,
        |cluster| cluster.vitals(1).divergences = [(DATA, Divergence::Conflict(7))].into(),
    ];
    for condition in [
        Condition::RolledBack,
        Condition::Conflict,
        Condition::Outvoted,
    ] {
        let advises_replacement = |cluster: &Cluster| {
            let remedy = cluster.health().remedy(3, "three:7441", condition);
            remedy
                .expect("a remedy")
                .text
                .contains("cluster replace 3=three:7441")
        };
        assert!(advises_replacement(&Cluster::of(3)));
        for make_absent in absences {
            let mut cluster = Cluster::of(3);
            make_absent(&mut cluster);
            assert!(!advises_replacement(&cluster), "{condition:?}");
        }
    }
}
