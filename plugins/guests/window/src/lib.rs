//! `window`: debounces events, collects them in batches, or reports one that did not come.

mod config;
mod open;

use std::borrow::Cow;

use millrace_plugin::{Description, Event, Failure, Output, Problem, Stateful, Wishes, timers};
use serde::de::IgnoredAny;

pub use config::Config;
use config::Mode;
use open::Open;

/// Longest key, in bytes. The keys of the state add to it.
const KEY_BYTES_MAX: usize = 200;

/// The key of the one batch of events without a `partitionkey`. A key that begins with a space gets
/// another one.
const NO_KEY: &str = " ";

const BATCH_BYTES_DEFAULT: usize = 256 * 1024;

/// The attributes that a timer does not inherit, so that the window must keep them.
const KEPT: [&str; 10] = [
    "source",
    "type",
    "subject",
    "time",
    "datacontenttype",
    "dataschema",
    "deduplicationid",
    "deliverat",
    "expirytime",
    "messagetexts",
];

/// The attributes that limit when one event is delivered.
const SCHEDULE: [&str; 2] = ["deliverat", "expirytime"];

/// Windows by `partitionkey`.
#[derive(Debug)]
pub struct Window(Config);

fn ms(seconds: f64) -> u64 {
    ((seconds * 1_000.0).round() as u64).max(1)
}

impl Window {
    fn key<'e>(&self, event: &Event<'e>) -> Result<Cow<'e, str>, Failure> {
        match event.attribute("partitionkey") {
            None if self.0.mode == Mode::Batch => Ok(NO_KEY.into()),
            Some(key) if key.len() <= KEY_BYTES_MAX && key.starts_with(NO_KEY) => {
                Ok(format!("{NO_KEY}{key}").into())
            }
            Some(key) if (1..=KEY_BYTES_MAX).contains(&key.len()) => Ok(key.into()),
            _ => {
                let detail =
                    format!("the event needs a partitionkey of 1 to {KEY_BYTES_MAX} bytes");
                Err(Failure::reject("no_key", &detail))
            }
        }
    }

    fn debounce(&self, mut open: Open, event: &Event<'_>) -> Result<(), Failure> {
        hold(&mut open, event)?;
        let now = event.accepted_at_ms();
        let latest = self
            .0
            .max_seconds
            .map(|most| open.head.opened_ms + ms(most));
        let latest = latest.filter(|latest| *latest > now).unwrap_or(u64::MAX);
        keep_until(open, latest.min(now + ms(self.0.seconds)))
    }

    fn batch(&self, key: &str, mut open: Open, event: &Event<'_>) -> Result<(), Failure> {
        if let Some(name) = SCHEDULE.iter().find(|it| event.attribute(it).is_some()) {
            let detail =
                format!("a batch cannot keep an event's {name}: remove it in a stage before");
            return Err(Failure::reject("scheduled_event", &detail));
        }
        let (item, now) = (item(event)?, event.accepted_at_ms());
        let most = self.0.max_bytes.unwrap_or(BATCH_BYTES_DEFAULT);
        // The item needs a bracket or comma before it, and the batch one at its end.
        let bytes = item.len() + 2;
        if bytes > most {
            let detail = format!("the data alone exceeds the batch's max_bytes of {most}");
            return Err(Failure::reject("batch_too_large", &detail));
        }
        let is_full = |open: &Open| self.0.count.is_some_and(|count| open.head.count >= count);
        if open.data_bytes() + bytes > most || is_full(&open) {
            end_now(key, open, now)?;
            open = Open::new(key, Mode::Batch, now);
        }
        let separator: &[u8] = if open.head.count == 0 { b"[" } else { b"," };
        open.append(&[separator, &item].concat())?;
        open.head.count += 1;
        open.head.attributes = attributes(event, &["source"]);
        if is_full(&open) {
            return end_now(key, open, now);
        }
        let due = self.deadline(&open, now);
        keep_until(open, due)
    }

    fn absent(&self, key: &str, mut open: Open, event: &Event<'_>) -> Result<(), Failure> {
        let (kind, now) = (event.attribute("type"), event.accepted_at_ms());
        if kind == self.0.expect.as_deref() && open.head.count > 0 {
            timers::cancel(&open.head.id)?;
            open.delete()?;
            open = Open::new(key, Mode::Absent, now);
        }
        if kind != self.0.after.as_deref() {
            return Ok(());
        }
        hold(&mut open, event)?;
        let due = self.deadline(&open, now);
        keep_until(open, due)
    }

    /// The end of a window that later events do not extend.
    fn deadline(&self, open: &Open, now: u64) -> u64 {
        match open.head.count {
            1 => now + ms(self.0.seconds),
            _ => open.head.due_ms,
        }
    }
}

/// Ends a window early. Its timer delivers it, so that a failure cannot take a later event with it.
fn end_now(key: &str, open: Open, now: u64) -> Result<(), Failure> {
    timers::set(&open.head.id, now + 1, &[])?;
    open.seal(key)
}

fn attributes(event: &Event<'_>, names: &[&str]) -> std::collections::BTreeMap<String, String> {
    let found = names
        .iter()
        .filter_map(|name| Some((*name, event.attribute(name)?)));
    found
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

/// Makes `event` the one that the window delivers.
fn hold(open: &mut Open, event: &Event<'_>) -> Result<(), Failure> {
    open.clear_data()?;
    open.append(event.body().unwrap_or_default())?;
    let head = &mut open.head;
    head.attributes = attributes(
        event,
        if head.mode == Mode::Debounce {
            &KEPT
        } else {
            &KEPT[..6]
        },
    );
    head.attributes.extend(
        event
            .attribute("id")
            .map(|id| ("originalid".into(), id.into())),
    );
    head.has_data = event.body().is_some();
    head.count += 1;
    Ok(())
}

fn keep_until(mut open: Open, due_ms: u64) -> Result<(), Failure> {
    open.head.due_ms = due_ms;
    timers::set(&open.head.id, due_ms, &[])?;
    open.save()
}

/// An event's data as an item of a JSON array. Text becomes a string.
fn item<'e>(event: &Event<'e>) -> Result<Cow<'e, [u8]>, Failure> {
    let Some(body) = event.body() else {
        return Ok(Cow::Borrowed(b"null"));
    };
    let binary = || {
        Failure::reject(
            "invalid_data",
            "a batch collects JSON and text, not binary data",
        )
    };
    let text = str::from_utf8(body).map_err(|_| binary())?;
    let media_type = event
        .attribute("datacontenttype")
        .map(str::to_ascii_lowercase);
    let may_be_json = media_type.is_none_or(|it| it.contains("json"));
    if may_be_json && serde_json::from_str::<IgnoredAny>(text).is_ok() {
        return Ok(body.into());
    }
    serde_json::to_vec(text)
        .map(Cow::Owned)
        .map_err(|_| binary())
}

/// Deletes a window, and returns its result.
fn close(open: Open) -> Result<Output, Failure> {
    let (mut data, mut attributes) = (open.data()?, open.head.attributes.clone());
    let mut set = |name: &str, value: &str| attributes.insert(name.to_owned(), value.to_owned());
    set("windowcount", &open.head.count.to_string());
    match open.head.mode {
        Mode::Debounce => {}
        Mode::Batch => {
            data.push(b']');
            set("type", "millrace.window.batch");
            set("datacontenttype", "application/json");
        }
        Mode::Absent => drop(set("type", "millrace.window.absent")),
    }
    let has_data = open.head.has_data || open.head.mode == Mode::Batch;
    open.delete()?;
    let output = if has_data {
        Output::replaced(data)
    } else {
        Output::same()
    };
    let output = KEPT
        .iter()
        .filter(|name| !attributes.contains_key(**name))
        .fold(output, |output, name| output.remove(name));
    Ok(attributes
        .iter()
        .fold(output, |output, (name, value)| output.set(name, value)))
}

impl Stateful for Window {
    type Config = Config;

    fn describe() -> Description {
        let summary =
            "Debounces events, collects them in batches, or reports one that did not come.";
        Description::new(env!("CARGO_PKG_NAME"), env!("CARGO_PKG_VERSION"), summary)
            .config_schema(include_str!("../config.schema.json"))
    }

    fn configure(config: Config, _: &[String]) -> Result<Self, Vec<Problem>> {
        let problems = config.problems();
        problems.is_empty().then_some(Self(config)).ok_or(problems)
    }

    fn wishes(&self) -> Wishes {
        Wishes::attributes(KEPT.into_iter().chain(["id", "partitionkey"])).with_body(true)
    }

    fn handle(&self, event: &Event<'_>) -> Result<Vec<Output>, Failure> {
        if let Some(id) = event.timer() {
            let gone = || Failure::reject("window_gone", "the state no longer has this window");
            return Ok(vec![close(Open::with_id(id)?.ok_or_else(gone)?)?]);
        }
        let (config, kind) = (&self.0, event.attribute("type"));
        let is_watched = [&config.after, &config.expect]
            .iter()
            .any(|it| it.as_deref() == kind);
        if config.mode == Mode::Absent && !is_watched {
            return Ok(Vec::new());
        }
        let (key, now) = (self.key(event)?, event.accepted_at_ms());
        let mut open = Open::latest(&key)?;
        // A window is still here after its time if its timer has failed.
        let is_over = |open: &mut Open| open.head.due_ms <= now || open.head.mode != config.mode;
        if let Some(earlier) = open.take_if(is_over) {
            // After a change of the mode, it must not come behind the next window.
            match earlier.head.due_ms > now && earlier.head.mode != Mode::Absent {
                true => end_now(&key, earlier, now)?,
                false => earlier.seal(&key)?,
            }
        }
        let open = open.unwrap_or_else(|| Open::new(&key, config.mode, now));
        match config.mode {
            Mode::Debounce => self.debounce(open, event)?,
            Mode::Batch => self.batch(&key, open, event)?,
            Mode::Absent => self.absent(&key, open, event)?,
        }
        Ok(Vec::new())
    }
}

millrace_plugin::stateful!(Window);
