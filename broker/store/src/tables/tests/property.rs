//! Compares the tables with a plain map, through flushes, crashes and restarts.

use proptest::prelude::*;

use super::*;

#[derive(Clone, Debug)]
enum Step {
    Put(u8, u8),
    Remove(u8),
    Retain(u8),
    Release(u8),
    Commit,
    Flush,
    /// Gives the flusher time to write.
    Pause,
    Scan(u8, u8, usize),
    Crash,
    /// Takes a snapshot and installs it, in runs of this many rows.
    Restore(usize),
}

const KEYS: u8 = 140;

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        24 => (any::<u8>(), any::<u8>()).prop_map(|(key, value)| Step::Put(key % KEYS, value)),
        16 => any::<u8>().prop_map(|key| Step::Remove(key % KEYS)),
        2 => any::<u8>().prop_map(|segment| Step::Retain(segment % 4)),
        2 => any::<u8>().prop_map(|segment| Step::Release(segment % 4)),
        8 => Just(Step::Commit),
        1 => Just(Step::Flush),
        1 => Just(Step::Pause),
        3 => (any::<u8>(), any::<u8>(), 0_usize..100)
            .prop_map(|(from, until, limit)| Step::Scan(from % KEYS, until % KEYS, limit)),
        1 => Just(Step::Crash),
        1 => (1_usize..100).prop_map(Step::Restore),
    ];
    proptest::collection::vec(step, 1..300)
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Model {
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
    references: BTreeMap<SegmentId, u64>,
    applied: u64,
}

impl Model {
    fn scan(&self, from: &[u8], until: &[u8], limit: usize) -> Vec<(Vec<u8>, Vec<u8>)> {
        let rows = self.rows.clone().into_iter();
        let in_range = rows.filter(|(key, _)| &key[..] >= from && &key[..] < until);
        in_range.take(limit).collect()
    }
}

struct World {
    dir: tempfile::TempDir,
    open: Option<(TableStore, GroupTables)>,
    now: Model,
    commits: Vec<Model>,
    restored: bool,
}

fn key(n: u8) -> Vec<u8> {
    match n {
        // Short keys, and keys that exceed the inline 24 bytes.
        0..20 if n.is_multiple_of(2) => vec![b'm', n],
        0..20 => [&[b'm'; 24][..], &[n]].concat(),
        // Sequence keys that are adjacent, and some that are far apart.
        20..110 => sequenced(b'e', 40 + u64::from(n)),
        _ => sequenced(b"op"[usize::from(n % 2)], 1 << (n - 110)),
    }
}

fn sequenced(kind: u8, sequence: u64) -> Vec<u8> {
    [&[kind, 0, 0, 0, 7][..], &sequence.to_be_bytes()].concat()
}

fn eager() -> TableOptions {
    TableOptions {
        flush_bytes: 1_500,
        flush_bytes_max: 3_000,
        flush_age: Duration::from_millis(2),
        memtable_bytes: 1 << 20,
        ..lazy()
    }
}

impl World {
    fn new() -> Self {
        let dir = millrace_tests::fast_temp_dir().unwrap();
        let open = Some(open(dir.path(), eager()));
        let (now, commits) = (Model::default(), vec![Model::default()]);
        Self {
            dir,
            open,
            now,
            commits,
            restored: false,
        }
    }

    fn tables(&mut self) -> &mut GroupTables {
        &mut self.open.as_mut().unwrap().1
    }

    fn step(&mut self, step: &Step) {
        match *step {
            Step::Put(n, value) => self.put(&key(n), vec![value; usize::from(value)]),
            Step::Remove(n) => {
                self.now.rows.remove(&key(n));
                self.tables().remove(&key(n));
            }
            // After a snapshot was installed, the log no longer has these entries.
            Step::Retain(_) if self.restored => {}
            Step::Retain(segment) => {
                *self
                    .now
                    .references
                    .entry(SegmentId(segment.into()))
                    .or_default() += 1;
                self.tables()
                    .retain(location(u64::from(segment) * 100 + 7), 1);
            }
            Step::Release(segment) => self.release(SegmentId(segment.into())),
            Step::Commit => self.commit(),
            Step::Flush => {
                self.commit();
                self.tables().flush().unwrap();
                assert_eq!(self.tables().flushed(), self.now.applied);
                self.commits = vec![self.now.clone()];
            }
            Step::Pause => std::thread::sleep(Duration::from_millis(5)),
            Step::Scan(from, until, limit) => self.scan(&key(from), &key(until), limit),
            Step::Crash => self.crash(),
            Step::Restore(rows) => self.restore(rows),
        }
    }

    fn put(&mut self, key: &[u8], value: Vec<u8>) {
        match self.now.rows.insert(key.to_vec(), value.clone()) {
            None => self.tables().insert(key, value),
            Some(_) => self.tables().put(key, value),
        }
        let expected = self.now.rows.get(key).cloned();
        assert_eq!(self.tables().get(key).unwrap(), expected);
    }

    fn release(&mut self, segment: SegmentId) {
        let Some(count) = self.now.references.get_mut(&segment) else {
            return;
        };
        *count -= 1;
        if *count == 0 {
            self.now.references.remove(&segment);
        }
        self.tables().release(location(segment.0 * 100 + 50), 1);
    }

    fn commit(&mut self) {
        self.now.applied += 1;
        let applied = self.now.applied;
        self.tables().commit(applied);
        self.tables().health().unwrap();
        assert_eq!(self.tables().references(), self.now.references);
        self.commits.push(self.now.clone());
    }

    fn scan(&mut self, from: &[u8], until: &[u8], limit: usize) {
        let expected = self.now.scan(from, until, limit);
        assert_eq!(self.tables().scan(from, until, limit).unwrap(), expected);
        // Continue after the last returned row, as a paginating caller does.
        if let Some((last_key, _)) = expected.last() {
            let from = [&last_key[..], &[0]].concat();
            let rest = self.now.scan(&from, until, limit);
            assert_eq!(self.tables().scan(&from, until, limit).unwrap(), rest);
        }
    }

    fn restore(&mut self, at_once: usize) {
        self.commit();
        let handle = self.tables().handle();
        let snapshot = handle.snapshot(false).unwrap();
        let rows = snapshot.rows().collect::<Result<Vec<_>, _>>().unwrap();
        let expected: Vec<_> = self.now.rows.clone().into_iter().collect();
        assert_eq!(rows, expected);
        let mut staged = handle.stage().unwrap();
        for run in rows.chunks(at_once) {
            staged.add_rows(run.to_vec()).unwrap();
        }
        staged.finish(self.now.applied).unwrap();
        drop(snapshot);
        self.tables().install(staged).unwrap();
        // References would be restored with their payloads, but this snapshot has none.
        self.now.references.clear();
        self.restored = true;
        self.commits = vec![self.now.clone()];
        assert_eq!(all(self.tables()), expected);
    }

    fn crash(&mut self) {
        self.open = None;
        self.open = Some(open(self.dir.path(), eager()));
        let tables = self.tables();
        let found = Model {
            rows: all(tables).into_iter().collect(),
            references: tables.references(),
            applied: tables.applied(),
        };
        // The whole state must equal the last flushed commit, or a later one.
        let expected = self
            .commits
            .iter()
            .find(|commit| commit.applied == found.applied);
        assert_eq!(Some(&found), expected);
        self.commits
            .retain(|commit| commit.applied == found.applied);
        self.now = found;
    }
}

proptest! {
    // Each case opens many databases, so run only a fraction of PROPTEST_CASES.
    #![proptest_config(ProptestConfig {
        cases: ProptestConfig::default().cases / 16,
        max_shrink_iters: 300,
        ..ProptestConfig::default()
    })]
    #[test]
    fn tables_behave_like_a_map_and_come_back_at_a_commit(steps in steps()) {
        let mut world = World::new();
        steps.iter().for_each(|step| world.step(step));
        world.commit();
        let expected: Vec<_> = world.now.rows.clone().into_iter().collect();
        assert_eq!(all(world.tables()), expected);
        world.crash();
    }
}
