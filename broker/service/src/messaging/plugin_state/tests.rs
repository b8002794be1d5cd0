use super::*;

fn value(text: &str, expires_at: Option<u64>) -> Value {
    Value {
        bytes: text.to_owned().into(),
        expires_at: expires_at.map(Timestamp),
    }
}

async fn put(memory: &StepMemory, key: &str, value: Option<Value>) {
    let key = key.to_owned();
    let written = memory.write(Write { key, value }).await;
    assert_eq!(written, Ok(Ok(())));
}

async fn keys(memory: &StepMemory, prefix: &str) -> Vec<String> {
    let entries = memory.scan(prefix.to_owned(), None, 10).await;
    let Ok(Scanned::Entries(entries)) = entries else {
        unreachable!("nothing is committed: {entries:?}");
    };
    entries.into_iter().map(|(key, _)| key).collect()
}

/// Ends an event on which the plugin succeeded, and returns its writes.
fn keep_event(memory: &StepMemory) -> Writes {
    memory.end(true)
}

/// Ends an event on which the plugin failed, which undoes its writes.
fn discard_event(memory: &StepMemory) -> Writes {
    memory.end(false)
}

/// Returns the empty state of a step in which a second version runs as a shadow.
fn step_with_shadow() -> StepMemory {
    StepMemory {
        copy: Some(Arc::new(StepMemory::empty().copied())),
        ..StepMemory::empty()
    }
}

/// Returns the shadow's private view of a step's state.
fn shadow_state(step: &StepMemory) -> &StepMemory {
    step.copy.as_ref().expect("the step has a shadow")
}

#[tokio::test]
async fn an_event_sees_those_before_it_and_leaves_nothing_when_it_fails() {
    let memory = StepMemory::empty();
    memory.begin(Timestamp(5));
    put(&memory, "a1", Some(value("x", None))).await;
    put(&memory, "a2", Some(value("y", Some(8)))).await;
    put(&memory, "b", Some(value("z", None))).await;
    put(&memory, "b", None).await;
    assert_eq!(keep_event(&memory).values.len(), 3);

    // The second event sees the writes of the first, makes its own, and fails.
    memory.begin(Timestamp(7));
    assert_eq!(keys(&memory, "a").await, ["a1", "a2"]);
    put(&memory, "a1", None).await;
    put(&memory, "c", Some(value("x", None))).await;
    assert_eq!(keys(&memory, "").await, ["a2", "c"]);
    assert_eq!(discard_event(&memory), Writes::default());

    // The third sees only the writes of the first.
    memory.begin(Timestamp(8));
    assert_eq!(keys(&memory, "").await, ["a1"], "a2 has expired");
    let found = memory.get(vec!["a2".to_owned(), "a1".to_owned()]).await;
    assert_eq!(found, Ok(vec![None, Some(value("x", None))]));
}

#[tokio::test]
async fn a_scan_skips_uncommitted_deletions_in_bounded_steps() {
    let memory = StepMemory::empty();
    for number in 0..2_500 {
        memory.begin(Timestamp(0));
        let last = (number == 2_499).then(|| value("x", None));
        put(&memory, &format!("{number:04}"), last).await;
        keep_event(&memory);
    }

    let skipped = memory.scan(String::new(), None, 10).await;
    assert_eq!(skipped, Ok(Scanned::Skipped("1999".to_owned())));
    let found = memory.scan(String::new(), Some("1999".to_owned()), 10);
    let live = vec![("2499".to_owned(), value("x", None))];
    assert_eq!(found.await, Ok(Scanned::Entries(live)));
}

#[tokio::test]
async fn a_trial_version_keeps_its_own_changes() {
    // The shadow writes "a" for event 1, and "b" for event 2.
    let first_step = step_with_shadow();
    let shadow = shadow_state(&first_step);
    for (sequence, key) in [(1, "a"), (2, "b")] {
        shadow.changes.lock().save(sequence);
        put(shadow, key, Some(value("x", None))).await;
        assert_eq!(keep_event(shadow).values.len(), 1);
    }
    assert_eq!(keys(&first_step, "").await, [""; 0], "the current version");

    // The next step begins with event 2 again, so it takes over only the write of event 1.
    let next_step = step_with_shadow();
    next_step.resume_canary(first_step.take_canary_changes(2).expect("changes"));
    assert_eq!(keys(shadow_state(&next_step), "").await, ["a"]);
    assert_eq!(keys(shadow, "").await, [""; 0]);
}

#[tokio::test]
async fn keys_values_and_changes_have_limits() {
    let memory = StepMemory::empty();
    memory.begin(Timestamp(0));
    let write = |key: usize, bytes: usize| Write {
        key: "k".repeat(key),
        value: Some(value(&"v".repeat(bytes), None)),
    };
    let max = (limit::STATE_KEY_BYTES_MAX, limit::STATE_VALUE_BYTES_MAX);
    for (write, refusal) in [
        (write(0, 1), Err(StateWriteError::BadKey)),
        (write(max.0 + 1, 1), Err(StateWriteError::BadKey)),
        (write(1, max.1 + 1), Err(StateWriteError::TooLarge)),
        (write(max.0, max.1), Ok(())),
    ] {
        assert_eq!(memory.write(write).await, Ok(refusal));
    }
    let mut refused = 0;
    for _ in 0..20 {
        let written = memory.write(write(1, max.1)).await.expect("nothing moves");
        refused += usize::from(written.is_err());
    }
    assert!((1..20).contains(&refused), "{refused}");
}
