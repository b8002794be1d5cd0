//! `millrace plugin state import`: checks a file of keys and timers, and then sets them.
//!
//! There are two ways to set them. A *staged* import replaces the whole state at once, after its
//! last request. A *merge* adds each request's keys to the live state, and can stop halfway.

use std::path::Path;

use anyhow::{Context, Result, bail};
use millrace_trust::text;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::client::response::{Cursor, Subscription, decode};
use crate::client::steps::StepCounter;
use crate::client::{Client, Endpoint};
use crate::failure::{self, Problem};
use crate::input::json_file;
use crate::output::Output;

/// The API's limit on the keys of one request.
const REQUEST_KEYS_MAX: usize = 1_000;

/// The most bytes of keys in one request. The API allows 512 KiB for the whole body. A longer item
/// gets its own request, into which the largest key and value fit even when escaped.
const REQUEST_BYTES_MAX: usize = 384 * 1024;

/// No valid item is this long, even if escaped, and a longer one would exceed a request.
const KEY_BYTES_MAX: usize = 511 * 1024;

const NOT_EMPTY: &str = "The import could overwrite the subscription's timers or their state, such \
    as open windows: let it run until the state is empty, or delete the state with --reset.";

#[derive(Clone, Copy)]
pub(super) struct ImportOptions {
    /// Whether all other keys and timers are deleted.
    pub(super) resets: bool,
    /// Whether timers are accepted regardless of the version that set them.
    pub(super) adopts_timers: bool,
}

/// A subscription's state, as a response describes it.
#[derive(Deserialize)]
struct State {
    keys: u64,
    #[serde(default)]
    uses_timers: bool,
}

/// The keys of one request.
struct Batch {
    /// The number of keys before it in the file.
    offset: usize,
    items: Vec<Value>,
}

impl Batch {
    /// Makes an error point into the file instead of the request.
    fn locate(&self, mut error: anyhow::Error) -> anyhow::Error {
        if let Some(problem) = error.downcast_mut::<Problem>() {
            let cause_pointers = problem.errors.iter_mut().map(|cause| &mut cause.pointer);
            for pointer in cause_pointers.chain([&mut problem.pointer]).flatten() {
                if let Some(place) = self.place_in_file(pointer) {
                    *pointer = place;
                }
            }
        }
        error
    }

    /// Describes the place in the file that a pointer such as `/items/3/value` refers to.
    fn place_in_file(&self, pointer: &str) -> Option<String> {
        let item_path = pointer.strip_prefix("/items/")?;
        let (index, field) = item_path.split_once('/').unwrap_or((item_path, "its item"));
        let number = self.offset + index.parse::<usize>().ok()? + 1;
        Some(format!("key {number} of the file, in {field}"))
    }
}

fn key_count(batches: &[Batch]) -> usize {
    batches.iter().map(|batch| batch.items.len()).sum()
}

/// Splits the keys of a file into requests. An empty file needs one too, to reset the state.
fn batches(name: &str, keys: &[&RawValue]) -> Result<Vec<Batch>> {
    let parts = json_file::batches(keys, REQUEST_KEYS_MAX, REQUEST_BYTES_MAX, |key| key);
    let mut parts = Vec::from_iter(parts);
    if parts.is_empty() {
        parts.push(&[]);
    }

    let mut batches = Vec::new();
    let mut offset = 0;
    for part in parts {
        let mut items = Vec::new();
        for (number, key) in (offset + 1..).zip(part) {
            if key.get().len() > KEY_BYTES_MAX {
                bail!("{name}: key {number} is too large: a value has at most 64 KiB");
            }
            let item = serde_json::from_str(key.get());
            items.push(item.with_context(|| format!("{name}: key {number} is not valid"))?);
        }
        batches.push(Batch { offset, items });
        offset += part.len();
    }
    Ok(batches)
}

/// Has the broker check all keys, so that an invalid one cannot leave half a state. Returns the
/// current state, or `None` from an older broker, which has neither dry runs nor timers.
async fn dry_run(
    client: &mut Client,
    endpoint: &Endpoint,
    batches: &[Batch],
) -> Result<Option<State>> {
    let mut state = None;
    for batch in batches {
        let body = json!({"dry_run": true, "items": batch.items});
        match client.post(endpoint.clone(), &body).await {
            Ok(response) => state = Some(decode(&response)?),
            Err(error) if is_about_dry_run(&error) => return Ok(None),
            Err(error) => return Err(batch.locate(error)),
        }
    }
    Ok(state)
}

fn is_about_dry_run(error: &anyhow::Error) -> bool {
    let problem = error.downcast_ref::<Problem>();
    problem.is_some_and(|problem| problem.pointer.as_deref() == Some("/dry_run"))
}

/// Stages the keys, so that the broker replaces the state atomically. Returns the last response, or
/// `None` if the broker cannot stage imports.
async fn stage(
    client: &mut Client,
    endpoint: &Endpoint,
    batches: &[Batch],
    resets: bool,
) -> Result<Option<Value>> {
    let steps = StepCounter::new("importing", Some(key_count(batches) as u64));
    // 53 bits survive JSON parsers that use doubles.
    let import_id = uuid::Uuid::new_v4().as_u64_pair().1 & ((1 << 53) - 1);
    let is_unsupported = |error: &anyhow::Error| {
        failure::is_unknown_field(error, "/import") || failure::has_code(error, "upgrade_first")
    };

    let mut last_response = None;
    let importing = async {
        for (part, batch) in batches.iter().enumerate() {
            let import = json!({"id": import_id, "part": part, "last": part + 1 == batches.len()});
            let body = json!({"items": batch.items, "reset": resets, "import": import});
            match client.post(endpoint.clone(), &body).await {
                Err(error) if is_unsupported(&error) => break,
                response => last_response = Some(response.map_err(|error| batch.locate(error))?),
            }
            steps.advance(batch.items.len() as u64);
        }
        Ok(())
    };
    let resume_advice = |_| "the state has either all keys of the file or none".to_owned();
    steps.run(importing, resume_advice).await?;
    Ok(last_response)
}

/// Checks that an unstaged import neither overwrites the state of timers nor runs while they can
/// fire.
async fn check_timers_are_safe(
    client: &mut Client,
    subscription: Endpoint,
    state: &State,
    resets: bool,
) -> Result<()> {
    let cursor: Cursor = client.get_as(subscription.clone().then("cursor")).await?;
    if !resets && (state.keys > 0 || cursor.timers.is_some()) {
        bail!(
            "the import could overwrite the subscription's timers or their state, such as open \
             windows: let it run and redrive its parked timers until the state is empty, or delete \
             the state with --reset"
        );
    }
    if !client.get_as::<Subscription>(subscription).await?.paused {
        bail!(
            "timers could be set or fire before the import is complete: run `millrace \
             subscription pause TOPIC SUBSCRIPTION` first"
        );
    }
    Ok(())
}

/// Sets the keys batch by batch, and returns the last response.
async fn merge(
    client: &mut Client,
    endpoint: &Endpoint,
    batches: &[Batch],
    mut resets: bool,
    has_timers: bool,
) -> Result<Value> {
    let count = key_count(batches);
    let steps = StepCounter::new("importing", Some(count as u64));

    let mut last_response = Value::Null;
    let importing = async {
        for batch in batches {
            let body = json!({"items": batch.items, "reset": resets});
            let response = client.post(endpoint.clone(), &body).await;
            last_response = response.map_err(|error| batch.locate(error))?;
            steps.advance(batch.items.len() as u64);
            // A later request must not delete the keys of the earlier ones.
            resets = false;
        }
        Ok(())
    };

    let resume_advice = |done| {
        let option = if has_timers { " with --reset" } else { "" };
        format!(
            "{done} of {count} keys were imported, and perhaps more by the last request; repeat \
             the command{option} to finish"
        )
    };
    steps.run(importing, resume_advice).await?;
    Ok(last_response)
}

/// Imports the keys and timers of a file into the state of a subscription.
pub(super) async fn import(
    client: &mut Client,
    out: Output,
    subscription: Endpoint,
    file: &Path,
    options: ImportOptions,
) -> Result<()> {
    let name = file.display().to_string();
    let text = text::read(file)?;
    let keys = json_file::values(&name, &text)?;
    let mut batches = batches(&name, &keys)?;

    if options.adopts_timers {
        // The broker accepts a timer that names no version as its origin.
        let items = batches.iter_mut().flat_map(|batch| &mut batch.items);
        for item in items.filter_map(Value::as_object_mut) {
            item.remove("set_by");
        }
    }
    let items = batches.iter().flat_map(|batch| &batch.items);
    let timer_count = items.filter(|item| item.get("due_at").is_some()).count();

    let response = send(
        client,
        subscription,
        &batches,
        options.resets,
        timer_count > 0,
    )
    .await?;

    let imported = keys.len() - timer_count;
    let State { keys: total, .. } = decode(&response)?;
    let mut sentence = format!("keys imported: {imported}; keys in total: {total}");
    if timer_count > 0 {
        sentence += &format!("; timers imported: {timer_count}");
    }
    out.done(&sentence, &response)
}

/// Checks the keys, and then stages them if that is possible, or else merges them. Returns the last
/// response.
async fn send(
    client: &mut Client,
    subscription: Endpoint,
    batches: &[Batch],
    resets: bool,
    file_has_timers: bool,
) -> Result<Value> {
    let endpoint = &subscription.clone().then("state");
    let Some(state) = dry_run(client, endpoint, batches).await? else {
        return merge(client, endpoint, batches, resets, false).await;
    };
    let has_timers = file_has_timers || state.uses_timers;

    // Staging replaces the state, so it needs an empty one or `--reset`. With timers it is tried in
    // any case, and its refusal ends the import: a merge could overwrite them.
    if resets || state.keys == 0 || has_timers {
        match stage(client, endpoint, batches, resets).await {
            Ok(Some(response)) => return Ok(response),
            // The broker cannot stage imports.
            Ok(None) => {}
            // The plugin has written a key meanwhile, so the keys are merged instead.
            Err(error) if failure::has_code(&error, "state_not_empty") && !has_timers => {}
            Err(error) => return Err(failure::with_advice(error, "state_not_empty", NOT_EMPTY)),
        }
    }

    if has_timers {
        check_timers_are_safe(client, subscription, &state, resets).await?;
    }
    merge(client, endpoint, batches, resets, has_timers).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::scripted::{RecordedRequest, Scripted, reply};
    use crate::output::OutputForm;

    /// The response of a broker that has no dry runs.
    const OLDER: &str = r#"{"code": "unknown_field", "pointer": "/dry_run"}"#;

    fn accepted() -> String {
        reply(200, r#"{"keys": 1, "bytes": 1}"#)
    }

    /// Imports a file of `lines`, and returns the requests.
    async fn run_import(lines: &str, resets: bool, script: Vec<String>) -> Vec<RecordedRequest> {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("state");
        std::fs::write(&file, lines).expect("a file");
        let broker = Scripted::start(script).await;
        let mut client = Client::new(&broker.url).expect("a client");
        let out = Output::new(OutputForm::Json);
        let options = ImportOptions {
            resets,
            adopts_timers: false,
        };
        let import = import(&mut client, out, Endpoint::of(["s"]), &file, options);
        import.await.expect("the file is valid");
        broker.requests()
    }

    #[tokio::test]
    async fn without_staging_a_large_file_goes_in_several_requests_of_which_the_first_resets() {
        let lines = String::from_iter((0..1_001).map(|key| format!("{{\"key\":\"{key}\"}}\n")));
        let older = reply(400, &OLDER.replace("dry_run", "import"));
        let script = vec![accepted(), accepted(), older, accepted(), accepted()];
        let requests = run_import(&lines, true, script).await;
        let bodies = Vec::from_iter(requests.iter().map(RecordedRequest::json));
        let sent = bodies.iter().map(|body| {
            let count = body["items"].as_array().map(Vec::len);
            (count, body["reset"].as_bool())
        });
        let sent: Vec<_> = sent.collect();
        let expected = [(Some(1_000), Some(true)), (Some(1), Some(false))];
        assert_eq!(sent[3..], expected);
        assert!(bodies[..2].iter().all(|it| it["dry_run"] == true));
    }

    #[tokio::test]
    async fn values_that_grow_by_escaping_stay_within_the_limit_of_a_request() {
        let line = |size: usize| json!({"key": "k", "value": "\0".repeat(size * 1024)});
        let lines = format!("{}\n{}\n", line(50), line(64));
        let script = vec![reply(400, OLDER), accepted(), accepted()];
        let requests = run_import(&lines, false, script).await;
        assert_eq!(requests.len(), 3);
        assert!(requests.iter().all(|it| it.body.len() <= 512 * 1024));
    }
}
