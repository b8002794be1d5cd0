//! The policy alone, on generated clusters.

mod spread;

use std::collections::BTreeSet;

use millrace_model::GroupId;
use millrace_model::admin::health::Condition;
use millrace_model::admin::layout::{
    Balancing, Disk, Layout, NodeHealth, PlacementStep, PlannedNode, StepAction,
};

use super::policy::{MOVES_MAX, next_step};
use super::report;
use super::state::{GroupState, State};

const GIB: u64 = 1 << 30;

/// Equal groups on the first three nodes, all led by node 1.
fn cluster(nodes: u64, groups: u32, zones: u64) -> State {
    let disk = Disk {
        size: 1_000 * GIB,
        free: 900 * GIB,
    };
    let node = |node| {
        (
            node,
            PlannedNode {
                node,
                disk,
                zone: (zones > 0).then(|| format!("zone-{}", node % zones)),
                ..PlannedNode::default()
            },
        )
    };
    let first = BTreeSet::from([1, 2, 3]);
    let group = |id| {
        (
            GroupId(id),
            GroupState {
                nodes: first.clone(),
                voters: first.clone(),
                members: first.clone(),
                leader: Some(1),
                bytes: if id == 0 { 0 } else { GIB },
                ..GroupState::default()
            },
        )
    };
    State {
        was_replicated: false,
        sick: BTreeSet::new(),
        settings: Balancing {
            replicas: 3,
            groups,
            dead_after_seconds: 900,
            paused: false,
            copy_mib_per_second: 0,
        },
        nodes: (1..=nodes).map(node).collect(),
        groups: (0..=groups).map(group).collect(),
        vacated: BTreeSet::new(),
        relieved: BTreeSet::new(),
        is_forming: false,
        retiring: None,
        is_emptied: true,
        last_group: groups,
    }
}

fn node(state: &mut State, node: u64) -> &mut PlannedNode {
    state.nodes.get_mut(&node).unwrap()
}

/// Runs the policy to its end, with as many concurrent moves as it allows and no quiet period.
fn converge(state: &mut State) -> Vec<PlacementStep> {
    let mut steps = Vec::new();
    loop {
        state.vacated.clear();
        match next_step(state) {
            Some(step) => {
                let is_fit =
                    |it: &u64| state.health(*it) == NodeHealth::Up && !state.is_draining(*it);
                assert!(step.to.iter().all(is_fit), "{step:?}");
                state.start(&step);
                steps.push(step);
                assert!(state.moves() <= MOVES_MAX);
                assert!(steps.len() < 1_000, "no end: {:#?}", &steps[990..]);
            }
            None if state.moves() > 0 => state.finish_moves(),
            None => return steps,
        }
    }
}

fn replicas(state: &State, node: u64) -> usize {
    state
        .data_groups()
        .filter(|(_, it)| it.nodes.contains(&node))
        .count()
}

fn warnings(state: &State) -> String {
    report::plan(&Layout::default(), state.clone())
        .warnings
        .join("\n")
}

fn generated(seed: u64) -> State {
    let mut random = blake3::Hasher::new()
        .update(&seed.to_le_bytes())
        .finalize_xof();
    let mut below = |bound: u64| {
        let mut bytes = [0; 8];
        random.fill(&mut bytes);
        u64::from_le_bytes(bytes) % bound
    };
    let nodes = if seed.is_multiple_of(8) {
        100 - below(2) * below(80)
    } else {
        3 + below(15)
    };
    let mut state = cluster(nodes, 1 + below(24) as u32, below(6));
    state.settings.replicas = [1, 3, 3, 5][below(4) as usize];
    state.settings.groups = 1 + below(32) as u32;
    for group in state.groups.values_mut() {
        group.nodes = (0..=below(6)).map(|_| 1 + below(nodes)).collect();
        group.bytes *= below(5).pow(2);
        group.bytes_per_second = below(10).pow(7);
    }
    state.finish_moves();
    for node in state.nodes.values_mut() {
        match below(20) {
            0 => node.health = NodeHealth::Dead,
            1 => node.health = NodeHealth::Silent,
            2 => node.health = NodeHealth::Recovering,
            3 => node.draining = true,
            4 | 5 => node.disk.free = below(40) * GIB,
            _ => {}
        }
    }
    state
}

#[test]
fn generated_clusters_converge_to_a_safe_placement() {
    let cases = std::env::var("PROPTEST_CASES").map_or(128, |it| it.parse().unwrap());
    for seed in 0..cases {
        let mut state = generated(seed);
        converge(&mut state);
        let roomy = state
            .nodes
            .values()
            .filter(|it| it.health == NodeHealth::Up && !it.draining && it.disk.free > 100 * GIB);
        let roomy: Vec<_> = roomy.map(|it| it.node).collect();
        if roomy.len() < 5 || state.is_isolated() {
            continue;
        }
        let zones = |nodes: &[u64]| {
            nodes
                .iter()
                .map(|it| state.zone(*it))
                .collect::<BTreeSet<_>>()
                .len()
        };
        assert!(state.nodes.values().all(|it| !it.draining), "seed {seed}");
        assert_eq!(state.data_groups().count(), state.settings.groups as usize);
        for (id, group) in &state.groups {
            let nodes: Vec<_> = group.nodes.iter().copied().collect();
            let wanted = if id.0 == 0 {
                5
            } else {
                state.settings.replicas
            };
            assert_eq!(nodes.len(), wanted as usize, "seed {seed}");
            assert!(
                nodes.iter().all(|it| state.health(*it) != NodeHealth::Dead),
                "seed {seed}"
            );
            if nodes.iter().all(|it| state.health(*it) == NodeHealth::Up) {
                assert!(
                    zones(&nodes) >= zones(&roomy).min(nodes.len()),
                    "seed {seed}"
                );
            }
        }
    }
}

#[test]
fn new_nodes_get_an_equal_share_with_the_fewest_moves_and_noise_moves_nothing() {
    for (nodes, zones) in [(6, 0), (6, 3), (9, 0), (9, 3), (18, 3)] {
        let mut state = cluster(nodes, 18, zones);
        let steps = converge(&mut state);
        let share = 18 / nodes as usize;
        for node in 1..=nodes {
            let led = state
                .data_groups()
                .filter(|(_, it)| it.leader == Some(node));
            assert_eq!((replicas(&state, node), led.count()), (3 * share, share));
        }
        let moves = steps
            .iter()
            .filter(|it| it.action == StepAction::MoveReplica);
        assert_eq!(moves.count(), 54 - 9 * share);
        for (id, group) in &mut state.groups {
            group.bytes += group.bytes / 20 * u64::from(id.0 % 3);
        }
        assert_eq!(next_step(&state), None);
    }
}

#[test]
fn a_node_is_replaced_only_when_it_is_dead_and_most_nodes_respond() {
    let mut state = cluster(8, 1, 0);
    converge(&mut state);
    node(&mut state, 3).health = NodeHealth::Silent;
    assert_eq!(next_step(&state), None);
    for number in [3, 6, 7, 8] {
        node(&mut state, number).health = NodeHealth::Dead;
    }
    assert_eq!(next_step(&state), None);
    assert!(warnings(&state).contains("half of the nodes"));
    node(&mut state, 8).health = NodeHealth::Recovering;
    converge(&mut state);
    assert_eq!((replicas(&state, 3), replicas(&state, 8)), (0, 0));
}

#[test]
fn a_group_without_a_leader_asks_to_start_replicas_only_if_they_are_down() {
    let mut state = cluster(5, 1, 0);
    state.groups.get_mut(&GroupId::DATA).unwrap().leader = None;

    node(&mut state, 2).health = NodeHealth::Silent;
    let with_majority = warnings(&state);
    assert!(with_majority.contains("check their network and disks (groups: 1)"));
    assert!(!with_majority.contains("start a majority"));

    node(&mut state, 3).health = NodeHealth::Silent;
    let without_majority = warnings(&state);
    assert!(without_majority.contains("start a majority of the replicas (groups: 1)"));
    assert!(!without_majority.contains("check their network"));
}

#[test]
fn a_low_disk_is_relieved_by_no_more_than_it_needs() {
    let mut state = cluster(4, 8, 0);
    converge(&mut state);
    node(&mut state, 2).disk.free = 14 * GIB;
    converge(&mut state);
    assert_eq!(replicas(&state, 2), 4);
    state.nodes.values_mut().for_each(|it| it.disk.free = GIB);
    assert_eq!(next_step(&state), None);
    assert!(warnings(&state).contains("node 2 is low on disk space"));
}

#[test]
fn a_move_to_a_failed_target_is_cancelled_even_during_a_pause() {
    let failures: [fn(&mut PlannedNode); 2] =
        [|it| it.disk.free = 0, |it| it.health = NodeHealth::Silent];
    for fail in failures {
        let mut state = cluster(4, 4, 0);
        state.start(&next_step(&state).unwrap());
        state.settings.paused = true;
        assert_eq!(next_step(&state), None);
        fail(node(&mut state, 4));
        assert_eq!(converge(&mut state)[0].action, StepAction::CancelMove);
        assert_eq!([1, 2, 3, 4].map(|it| replicas(&state, it)), [4, 4, 4, 0]);
    }
}

#[test]
fn too_few_zones_are_reported_and_repaired_when_a_zone_appears() {
    let mut state = cluster(4, 2, 2);
    assert!(warnings(&state).contains("another zone (groups: 0, 1, 2)"));
    node(&mut state, 4).zone = Some("third".to_owned());
    converge(&mut state);
    assert_eq!((replicas(&state, 4), warnings(&state).as_str()), (2, ""));
}

#[test]
fn pinned_leaders_stay_and_replicas_do_not_move_straight_back() {
    let mut state = cluster(4, 4, 0);
    state.groups.values_mut().for_each(|it| it.is_pinned = true);
    state.vacated.extend((1..=4).map(|it| (GroupId(it), 4)));
    assert_eq!(next_step(&state), None);
}

#[test]
fn removing_the_target_of_a_move_keeps_its_source() {
    let mut state = cluster(4, 4, 0);
    state.start(&next_step(&state).unwrap());
    let mut layout = Layout {
        replicas: state
            .groups
            .iter()
            .map(|(id, it)| (*id, it.nodes.clone()))
            .collect(),
        ..Layout::default()
    };
    layout.nodes.entry(4).or_default();
    super::edit::evict(&mut layout, &state, 4).unwrap();
    assert!(layout.replicas.values().all(|it| it.iter().eq(&[1, 2, 3])));
}

#[test]
fn an_empty_dead_node_can_be_removed_while_half_of_the_nodes_are_dead() {
    let mut state = cluster(6, 1, 0);
    (4..=6).for_each(|it| node(&mut state, it).health = NodeHealth::Dead);
    node(&mut state, 6).draining = true;
    assert_eq!(next_step(&state).unwrap().action, StepAction::RemoveNode);
}

#[test]
fn a_dead_node_does_not_block_the_drain_of_a_fifth_voter() {
    let mut state = cluster(6, 2, 3);
    node(&mut state, 3).health = NodeHealth::Dead;
    converge(&mut state);
    node(&mut state, 5).draining = true;
    converge(&mut state);
    assert!(!state.nodes.contains_key(&5));
    assert_eq!(state.groups[&GroupId::CATALOG].nodes, [1, 2, 4, 6].into());
}

#[test]
fn a_low_disk_takes_a_lost_replica_if_no_other_can() {
    let mut state = cluster(4, 1, 0);
    node(&mut state, 3).health = NodeHealth::Dead;
    node(&mut state, 4).disk.free = 5 * GIB;
    converge(&mut state);
    assert_eq!(replicas(&state, 4), 1);
}

#[test]
fn a_new_group_keeps_its_nodes_if_a_founder_fails() {
    let mut state = cluster(3, 1, 0);
    state.settings.groups = 2;
    state.start(&next_step(&state).unwrap());
    node(&mut state, 3).health = NodeHealth::Silent;
    assert_eq!(next_step(&state), None);
}

#[test]
fn a_surplus_group_is_dissolved_only_when_empty_and_its_number_is_not_reused() {
    let mut state = cluster(3, 3, 0);
    converge(&mut state);
    let mut resize = |groups, is_emptied| {
        (state.settings.groups, state.is_emptied) = (groups, is_emptied);
        let steps = converge(&mut state)
            .into_iter()
            .filter(|it| it.action != StepAction::TransferLeader);
        steps
            .map(|it| format!("{:?} {}", it.action, it.group))
            .collect::<Vec<_>>()
    };
    assert_eq!(resize(2, false), ["RetireGroup 3"]);
    assert_eq!(resize(3, false), ["KeepGroup 3"]);
    assert_eq!(resize(2, true), ["RetireGroup 3", "DissolveGroup 3"]);
    assert_eq!(resize(3, true), ["CreateGroup 4"]);
    (state.settings.groups, state.last_group) = (1, 224);
    assert!(warnings(&state).contains("too few group numbers"));
}

#[test]
fn a_new_group_whose_founders_are_dead_is_dissolved() {
    let mut state = cluster(7, 2, 0);
    state.is_forming = true;
    state.groups.get_mut(&GroupId(2)).unwrap().leader = None;
    node(&mut state, 1).health = NodeHealth::Dead;
    assert_eq!(super::retirement::next_step(&state), None);
    node(&mut state, 2).health = NodeHealth::Dead;
    let step = super::retirement::next_step(&state).unwrap();
    assert_eq!((step.action, step.group), (StepAction::DissolveGroup, 2));
}

#[test]
fn an_unfit_node_gets_no_leadership() {
    let mut state = cluster(3, 6, 0);
    for group in state.groups.values_mut() {
        group.unfit.insert(3, Condition::FullDisk);
    }
    converge(&mut state);
    let led = |node| {
        state
            .data_groups()
            .filter(|(_, it)| it.leader == Some(node))
            .count()
    };
    assert_eq!([1, 2, 3].map(led), [3, 3, 0]);
}
