//! Random catalog changes. All invariants hold after each, the machine can be reopened from its
//! rows, and a data group that adopts the updates has exactly its queues.

use millrace_model::config::admission::Admission;
use millrace_model::config::guard::Guard;
use millrace_model::config::plugin::{Description, PluginVersion, World as Kind};
use millrace_model::config::queue::DeadLetter;
use millrace_model::config::subscription::{
    Canary, Destination, Destinations, OnFailure, PluginBinding,
};
use millrace_model::document::JsonDocument;
use millrace_model::jobs::cursor::Run;
use millrace_model::log::command::{CatalogCommand, Expect};
use millrace_model::rollout::deployment::DeploymentDetails;
use millrace_model::{
    Command, GroupId, Labels, Name, Outcome, Proposal, QueueConfig, Refusal, Revision,
    SubscriptionConfig, Timestamp, TopicConfig, limit,
};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::world::{Group, World};

#[derive(Clone, Debug)]
enum Op {
    Topic(u8, bool, Option<u8>),
    Queue(u8, u32, Option<u8>),
    Subscription(u8, u8, Vec<(bool, u8)>, Option<u8>),
    Plugin(u8, u8),
    Part(u8),
    DeleteTopic(u8, bool),
    DeleteQueue(u8),
    DeleteSubscription(u8, u8),
    DeletePlugin(u8),
    Adopt,
    Forget,
    Reopen,
}

fn command() -> impl Strategy<Value = Op> {
    let subscription = (
        0..12_u8,
        0..3_u8,
        vec((any::<bool>(), 0..12_u8), 1..3),
        plugin(),
    );
    prop_oneof![
        4 => (0..12_u8, any::<bool>(), plugin())
            .prop_map(|(topic, small, admission)| Op::Topic(topic, small, admission)),
        4 => (0..12_u8, 0..40_u32, prop::option::of(0..12_u8))
            .prop_map(|(queue, delay, dead)| Op::Queue(queue, delay, dead)),
        16 => subscription.prop_map(|(topic, name, to, plugin)| {
            Op::Subscription(topic, name, to, plugin)
        }),
        2 => (0..3_u8, 0..2_u8).prop_map(|(version, bytes)| Op::Plugin(version, bytes)),
        2 => (0..6_u8).prop_map(Op::Part),
        2 => (0..12_u8, any::<bool>()).prop_map(|(topic, cascade)| Op::DeleteTopic(topic, cascade)),
        2 => (0..12_u8).prop_map(Op::DeleteQueue),
        3 => (0..12_u8, 0..3_u8).prop_map(|(topic, name)| Op::DeleteSubscription(topic, name)),
        1 => (0..3_u8).prop_map(Op::DeletePlugin),
        2 => Just(Op::Adopt),
        1 => Just(Op::Forget),
        1 => Just(Op::Reopen),
    ]
}

fn plugin() -> impl Strategy<Value = Option<u8>> {
    prop::option::weighted(0.2, 0..3_u8)
}

fn name(letter: char, number: u8) -> Name {
    Name::new(&format!("{letter}{number}")).unwrap()
}

fn proposal(command: &Op) -> Option<Proposal> {
    use CatalogCommand as C;
    let expect = Expect::Any;
    let mut payloads = vec![];
    let command = match command {
        Op::Topic(topic, small, admission) => C::PutTopic {
            cause: DeploymentDetails::default(),
            among: vec![],
            name: name('t', *topic),
            config: TopicConfig {
                max_message_bytes: small.then_some(100),
                admission: admission.and_then(|version| Admission::of(binding(version).into())),
                ..TopicConfig::default()
            },
            expect,
        },
        Op::Queue(queue, delay, dead) => C::PutQueue {
            among: vec![],
            name: name('q', *queue),
            config: QueueConfig {
                delay_seconds: u64::from(*delay),
                dead_letter: dead.map(|dead| DeadLetter {
                    queue: name('q', dead),
                    max_receives: 1,
                    expired: false,
                }),
                ..QueueConfig::default()
            },
            group: GroupId(1 + u32::from(*queue == 11)),
            expect,
        },
        Op::Subscription(topic, own, to, plugin) => C::PutSubscription {
            topic: name('t', *topic),
            name: name('s', *own),
            config: subscription(to, *plugin),
            cause: DeploymentDetails::default(),
            expect,
        },
        Op::Plugin(version, bytes) => {
            payloads.push(vec![*bytes; 300_000].into());
            C::PutPlugin {
                version: plugin_version(*version, *bytes),
            }
        }
        Op::Part(bytes) => {
            payloads.push(vec![*bytes; 270_000].into());
            C::PutPart {
                digest: plugin_version(0, *bytes).digest,
                offset: 0,
            }
        }
        Op::DeleteTopic(topic, cascade) => C::DeleteTopic {
            name: name('t', *topic),
            cascade: *cascade,
            expect,
        },
        Op::DeleteQueue(queue) => C::DeleteQueue {
            name: name('q', *queue),
            expect,
        },
        Op::DeleteSubscription(topic, own) => C::DeleteSubscription {
            topic: name('t', *topic),
            name: name('s', *own),
            expect,
        },
        Op::DeletePlugin(version) => C::DeletePlugin {
            name: name('p', 0),
            version: version.to_string(),
        },
        Op::Adopt | Op::Forget | Op::Reopen => return None,
    };
    let command = Command::from(command);
    Some(Proposal { command, payloads })
}

fn binding(version: u8) -> PluginBinding {
    PluginBinding {
        lookups: Default::default(),
        name: name('p', 0),
        version: version.to_string(),
        config: JsonDocument(serde_json::json!({"a": 1})),
    }
}

fn subscription(to: &[(bool, u8)], plugin: Option<u8>) -> SubscriptionConfig {
    let destination = |(queue, number): &(bool, u8)| {
        if *queue {
            Destination::Queue(name('q', *number))
        } else {
            Destination::Topic(name('t', *number))
        }
    };
    let to = (0..)
        .zip(to)
        .map(|(at, to)| (name('d', at), destination(to)));
    SubscriptionConfig {
        unmatched: false,
        filter: None,
        plugin: plugin.map(binding),
        plugins: None,
        canary: plugin
            .filter(|version| *version > 1)
            .map(|version| Canary::new(binding(version - 1).into(), 10, Guard::default())),
        fuel_per_second: None,
        to: Destinations::Destinations(to.collect()),
        run: match plugin {
            Some(0) => Run::FromEvents,
            _ => Run::AtPublish,
        },
        start: None,
        on_failure: OnFailure::Park,
        paused: false,
        notification: None,
        labels: Labels::default(),
    }
}

fn plugin_version(version: u8, bytes: u8) -> PluginVersion {
    PluginVersion {
        name: name('p', 0),
        version: version.to_string(),
        digest: format!("sha256:{bytes:064}"),
        bytes: 300_000,
        uploaded_at: Timestamp(0),
        declared_version: None,
        description: Description {
            world: Kind::Filter,
            imports: vec![],
            description: String::new(),
            config_schema: JsonDocument(serde_json::json!({})),
            destinations: vec![],
            migrates: false,
        },
    }
}

fn step(world: &mut World, command: &Op) {
    let before = world.meta.machine.catalog();
    match (proposal(command), command) {
        (Some(proposal), _) => {
            let applied = world.meta.apply(world.at, &[proposal]);
            let after = world.meta.machine.catalog();
            assert_eq!(applied.catalog_changed, before != after);
            if matches!(applied.outcomes[0], Outcome::Refused(_)) {
                assert_eq!(before, after, "what is refused changes nothing");
            }
        }
        (None, Op::Forget) => {
            let upto = world.data.machine.revision();
            let forget = Command::from(CatalogCommand::Forget { upto });
            world.meta.run(world.at, forget);
            let other = world.meta.machine.updates(Revision(0), GroupId(2)).unwrap();
            assert_eq!(other.revision, world.meta.machine.revision());
        }
        (None, Op::Reopen) => world.meta.reopen(),
        (None, _) => {
            world.adopt();
            assert_has_its_queues(world);
        }
    }
}

/// Asserts that the data group has exactly the queues that are placed in it.
fn assert_has_its_queues(world: &World) {
    let catalog = world.meta.machine.catalog();
    let placed = catalog.queues.values();
    let placed = placed.filter(|queue| queue.group == GroupId::DATA);
    let mut placed: Vec<_> = placed.map(|queue| queue.id).collect();
    placed.sort_unstable();
    let known = world.data.machine.queues_receivable().into_iter();
    let mut known: Vec<_> = known.map(|(id, _)| id).collect();
    known.sort_unstable();
    assert_eq!(known, placed);
    assert_eq!(world.data.machine.revision(), catalog.revision);
}

proptest! {
    #[test]
    fn the_catalog_stays_consistent(commands in vec(command(), 1..120)) {
        let mut world = World::new();
        for command in &commands {
            step(&mut world, command);
        }
        world.adopt();
        assert_has_its_queues(&world);
    }
}

#[test]
fn plans_follow_the_admission_of_their_topic_and_no_other_setting() {
    let mut world = World::new();
    let followed = |small, admission, world: &mut World| {
        step(world, &Op::Topic(1, small, admission));
        let catalog = world.meta.machine.catalog();
        let since = catalog.topics[&name('t', 1)].since;
        (since == catalog.revision, since)
    };
    step(&mut world, &Op::Plugin(1, 0));
    step(&mut world, &Op::Plugin(2, 1));
    assert!(!followed(false, None, &mut world).0);
    let (is_new, first) = followed(false, Some(1), &mut world);
    assert!(is_new);
    assert_eq!(followed(true, Some(1), &mut world), (false, first));
    assert!(followed(true, Some(2), &mut world).0);
    assert!(followed(true, None, &mut world).0);
    world.meta.check();
}

#[test]
fn queues_linked_by_dead_letters_move_together_up_to_a_limit() {
    let (mut meta, at) = (Group::new(GroupId::CATALOG), Timestamp(1));
    let sources = (20..).take(limit::MOVE_QUEUES_MAX);
    let sources = sources.map(|source| Op::Queue(source, 0, Some(0)));
    let all = std::iter::once(Op::Queue(0, 0, None)).chain(sources);
    let all: Vec<_> = all.filter_map(|queue| proposal(&queue)).collect();
    meta.apply(at, &all);
    let mut run = |command| meta.run(at, Command::from(command));
    let move_one = CatalogCommand::MoveQueue {
        name: name('q', 20),
        to: GroupId(2),
    };
    let refused = run(move_one.clone());
    let is_limit = matches!(refused, Outcome::Refused(Refusal::LimitReached(..)));
    assert!(is_limit, "{refused:?}");
    run(CatalogCommand::DeleteQueue {
        name: name('q', 21),
        expect: Expect::Any,
    });
    run(move_one);
    let catalog = meta.machine.catalog();
    let moving = catalog.queues.values().filter(|it| it.moving.is_some());
    assert_eq!(moving.count(), limit::MOVE_QUEUES_MAX);
}

#[test]
fn a_group_that_missed_a_lot_adopts_it_in_parts() {
    const QUEUES: usize = 16_000;
    let mut world = World::new();
    let put = |n: usize| {
        Proposal::bare(Command::from(CatalogCommand::PutQueue {
            name: Name::new(&format!("queue-{n}-{}", "x".repeat(60))).unwrap(),
            config: QueueConfig::default(),
            group: GroupId::DATA,
            among: vec![],
            expect: Expect::Any,
        }))
    };
    let all: Vec<_> = (0..QUEUES).map(put).collect();
    for some in all.chunks(500) {
        world.meta.apply_unchecked(Timestamp(0), some);
    }
    let mut parts = 0;
    while world.data.machine.revision() < world.meta.machine.revision() {
        let have = world.data.machine.revision();
        let updates = world.meta.machine.updates(have, GroupId::DATA).unwrap();
        let adopt = Proposal::bare(Command::Adopt(updates));
        assert!(adopt.bytes() < 2 * limit::NEWS_BYTES_MAX);
        world.data.apply_unchecked(Timestamp(0), &[adopt]);
        parts += 1;
    }
    assert!(parts > 1, "it is too much for one command");
    assert_eq!(world.data.machine.queues_receivable().len(), QUEUES);
    world.data.check();
}
