//! Tests spilling in random sequences of other operations and crashes.

use std::sync::atomic::{AtomicBool, Ordering};

use proptest::prelude::*;

use super::*;

#[derive(Clone, Debug)]
enum Step {
    Fill(u8),
    /// Keeps one in every n payloads.
    Thin(u8),
    /// Adds or removes a second reference to a payload.
    ToggleReference(u8),
    Flush,
    Settle,
    Round,
    Compact,
    /// Loses the unflushed commits, which are then replayed.
    Crash,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (5_u8..40).prop_map(Step::Fill),
        4 => (1_u8..30).prop_map(Step::Thin),
        2 => any::<u8>().prop_map(Step::ToggleReference),
        1 => Just(Step::Flush),
        3 => Just(Step::Settle),
        4 => Just(Step::Round),
        1 => Just(Step::Compact),
        2 => Just(Step::Crash),
    ]
}

fn toggle_reference(node: &mut Node, nth: u8) {
    let live = node.live();
    if let Some(location) = live.iter().nth(usize::from(nth) % live.len().max(1)) {
        if node.tables.get(&key(*location, 1)).unwrap().is_none() {
            node.add(*location, 1);
        } else {
            node.drop_one(*location, 1);
        }
        node.commit();
    }
}

fn thin(node: &mut Node, one_of: u8) {
    for location in node.live() {
        let number = location.index * 10 + u64::from(location.offset / PAYLOAD_BYTES);
        let is_released = !number.is_multiple_of(u64::from(one_of));
        if is_released && node.tables.get(&key(location, 0)).unwrap().is_some() {
            node.drop_one(location, 0);
        }
    }
    node.commit();
}

proptest! {
    // Each case uses many files, so run only a fraction of PROPTEST_CASES.
    #![proptest_config(ProptestConfig::with_cases(ProptestConfig::default().cases / 32))]
    #[test]
    fn payloads_and_counts_agree_after_any_steps(steps in prop::collection::vec(step(), 5..40)) {
        let dir = millrace_tests::fast_temp_dir().unwrap();
        let mut node = Node::open(dir.path());
        let mut spiller = node.spiller();
        for step in steps {
            match step {
                Step::Fill(entries) => node.fill(entries.into()),
                Step::Thin(one_of) => thin(&mut node, one_of),
                Step::ToggleReference(nth) => toggle_reference(&mut node, nth),
                Step::Flush => node.tables.flush().unwrap(),
                Step::Settle => node.settle_if_any(),
                Step::Round => { spiller.round().unwrap(); }
                Step::Compact => { node.tables.handle().compact(0).unwrap(); }
                Step::Crash => {
                    // Dropping the tables loses the same data as a crash. Copying the open
                    // directory would not work, because fjall's threads rename files meanwhile.
                    drop((node, spiller));
                    node = Node::open(dir.path());
                    spiller = node.spiller();
                }
            }
            node.check();
        }
    }
}

#[test]
fn moves_and_applying_do_not_disturb_each_other() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let mut node = Node::open(dir.path());
    let mut spiller = node.spiller();
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let rounds = scope.spawn(|| {
            let mut emptied = 0;
            while !done.load(Ordering::Relaxed) {
                emptied += spiller.round().unwrap();
            }
            emptied
        });
        for round in 0..40_u8 {
            node.fill(25);
            thin(&mut node, 3 + round % 9);
            toggle_reference(&mut node, round);
            node.settle();
            let live: Vec<_> = node.live().into_iter().collect();
            let read = node.payloads.read(&live).unwrap();
            assert!(
                live.iter()
                    .zip(read)
                    .all(|(location, read)| read == bytes(*location))
            );
        }
        done.store(true, Ordering::Relaxed);
        let emptied = rounds.join().unwrap();
        assert!(emptied > 5, "{emptied} segments were emptied");
    });
    node.check();
    drop((node, spiller));
    Node::open(dir.path()).check();
}
