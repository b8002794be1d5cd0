//! The moves of topics and queues, on generated loads.

use millrace_model::admin::layout::NodeHealth;
use millrace_model::catalog::Movable;
use millrace_model::log::command::CatalogCommand;
use millrace_model::{GroupId, Name};

use super::{GIB, cluster};
use crate::placement::controller::obstacles::retirement as warning;
use crate::placement::controller::spread::{BUSY, Bundle, Growable, Pin, Resources, next_step};
use crate::placement::controller::state::State;

fn loaded(loads: impl IntoIterator<Item = u64>) -> Resources {
    let bundle = |(number, bytes_per_second)| Bundle {
        members: vec![Movable::Queue(Name::new(&format!("q{number}")).unwrap())],
        group: GroupId::DATA,
        bytes_per_second,
        ..Bundle::default()
    };
    Resources {
        bundles: (0..).zip(loads).map(bundle).collect(),
        ..Resources::default()
    }
}

/// Takes all steps, and returns the load of each group.
fn converge(state: &State, all: &mut Resources) -> Vec<u64> {
    let mut steps = 0;
    while let Some((_, CatalogCommand::Move { resources, to })) = next_step(state, all) {
        steps += 1;
        assert!(steps <= 4 * all.bundles.len() && resources.len() <= 64);
        for bundle in all
            .bundles
            .iter_mut()
            .filter(|it| resources.contains(&it.members[0]))
        {
            assert!(bundle.pin.is_none());
            bundle.group = to;
        }
    }
    state
        .data_groups()
        .map(|(id, _)| {
            all.bundles
                .iter()
                .filter(|it| it.group == id)
                .map(|it| it.bytes_per_second)
                .sum()
        })
        .collect()
}

#[test]
fn load_spreads_until_no_move_helps() {
    for groups in [2, 3, 9, 32] {
        for count in [9, 40, 500] {
            let mut all = loaded((0..count).map(|it| BUSY + it * it % 7 * BUSY));
            all.bundles[3].pin = Some(Pin::Resting);
            let loads = converge(&cluster(9, groups, 3), &mut all);
            let (least, most) = (loads.iter().min().unwrap(), loads.iter().max().unwrap());
            assert!(most * 4 <= (least + 5 * BUSY) * 5, "{loads:?}");
        }
    }
    assert_eq!(
        converge(&cluster(9, 9, 3), &mut loaded([BUSY; 9])),
        [BUSY; 9]
    );
}

#[test]
fn nothing_moves_without_a_gain() {
    for loads in [[BUSY / 4, BUSY / 4], [100 * BUSY, BUSY]] {
        assert!(next_step(&cluster(9, 3, 3), &loaded(loads)).is_none());
    }
    let mut stored = loaded([0, 0]);
    stored.bundles.iter_mut().for_each(|it| it.bytes = GIB);
    assert!(next_step(&cluster(3, 3, 3), &stored).is_none());
    let mut state = cluster(9, 3, 3);
    assert!(next_step(&state, &stored).is_some());
    state.nodes.get_mut(&2).unwrap().disk.free = 2 * GIB;
    assert!(next_step(&state, &stored).is_none());
}

#[test]
fn only_ties_are_gathered_during_a_pause_or_a_failure() {
    let (mut paused, mut failing) = (cluster(9, 3, 3), cluster(9, 3, 3));
    paused.settings.paused = true;
    failing.nodes.get_mut(&2).unwrap().health = NodeHealth::Silent;
    for state in [paused, failing] {
        let mut all = loaded([BUSY, BUSY]);
        assert!(next_step(&state, &all).is_none());
        all.strays = all.bundles.split_off(1);
        assert!(
            next_step(&state, &all)
                .unwrap()
                .0
                .reason
                .starts_with("queue q1: transactions")
        );
    }
}

#[test]
fn a_busy_queue_doubles_within_its_limit_and_the_groups() {
    for (load, partitions, most, expected) in [
        (3, 1, 8, None),
        (4, 1, 8, Some(2)),
        (4, 2, 3, Some(3)),
        (4, 4, 8, Some(6)),
        (9, 6, 8, None),
    ] {
        let growable = vec![Growable {
            name: Name::new("q").unwrap(),
            group: GroupId::DATA,
            partitions,
            most,
            bytes_per_second: load * BUSY,
        }];
        let count = match next_step(
            &cluster(6, 6, 3),
            &Resources {
                growable,
                ..Resources::default()
            },
        ) {
            Some((_, CatalogCommand::RaisePartitions { count, .. })) => Some(count),
            _ => None,
        };
        assert_eq!(count, expected);
    }
}

#[test]
fn a_step_gives_a_group_no_more_than_its_share() {
    let (step, _) = next_step(&cluster(6, 6, 0), &loaded([BUSY / 8; 48])).unwrap();
    assert!(step.reason.contains("and 7 more"), "{}", step.reason);
}

#[test]
fn a_dead_node_delays_moves_only_while_it_has_data() {
    let mut state = cluster(5, 3, 3);
    let mut all = loaded([BUSY, BUSY]);
    all.leaving = vec![Bundle {
        group: GroupId(3),
        ..all.bundles[0].clone()
    }];
    state.retiring = Some(GroupId(3));
    state.nodes.get_mut(&5).unwrap().health = NodeHealth::Dead;
    let place = |state: &mut State, id, nodes: &[u64]| {
        let group = state.groups.get_mut(&GroupId(id)).unwrap();
        group.nodes = nodes.iter().copied().collect();
        (group.voters, group.members) = (group.nodes.clone(), group.nodes.clone());
    };
    place(&mut state, 0, &[1, 2, 3, 4, 5]);
    place(&mut state, 2, &[1, 2, 5]);
    assert!(next_step(&state, &all).is_none());
    assert!(
        warning(&state, &all)
            .unwrap()
            .contains("replicas of group 2")
    );

    place(&mut state, 2, &[1, 2, 4]);
    assert_eq!(warning(&state, &all), None);
    assert!(
        next_step(&state, &all)
            .unwrap()
            .0
            .reason
            .ends_with("is retiring")
    );
    state.retiring = None;
    assert!(
        next_step(&state, &all)
            .unwrap()
            .0
            .reason
            .contains("carries more")
    );
}
