//! JSON Schemas: of a topic's data, and of a plugin's configuration.
//!
//! Schemas come from clients, so nothing is fetched. Patterns are those of ECMA 262: what an engine
//! of linear time has runs on one, and look-around and back-references backtrack within
//! [`PATTERN_STEPS_MAX`].

mod references;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError, RwLock};

use jsonschema::{Draft, PatternOptions, Validator};
use millrace_model::catalog::Topic;
use millrace_model::{Event, Problem, Revision, TopicId, Topology, limit, problem};
use serde_json::{Map, Value};
use tokio::sync::Semaphore;

use crate::Denied;

/// Largest compiled pattern, in bytes: the default of the regex crate is ten times as much.
const PATTERN_BYTES_MAX: usize = 1024 * 1024;

/// Most steps back of one pattern on one string, in a pattern with look-around or back-references.
/// Past them the data breaks the schema: a worst case takes about a millisecond.
const PATTERN_STEPS_MAX: usize = 10_000;

/// All errors are reported for data up to this size. Larger data gets only the first error, because
/// the validator collects all errors before it yields any.
const DATA_WITH_ALL_ERRORS_BYTES_MAX: usize = 64 * 1024;

/// Data of one request up to this size, in bytes, is checked inline. More is checked off the
/// threads that serve connections.
const HERE_BYTES_MAX: usize = 32 * 1024;

/// The same limit for the product of data bytes and schema bytes, which bounds the work of a check.
const HERE_WORK_MAX: usize = 1 << 23;

/// Up to so many bytes of data times bytes of the schema, a schema without references cannot look
/// at data too often.
const SURE_WORK_MAX: usize = 1 << 28;

/// How often a schema may look at data, and how much more often for each byte of the data. A
/// million times take a tenth of a second.
const LOOKS_MAX: (usize, usize) = (1_000_000, 16);

/// The same for invalid data whose errors are reported with their locations. Collecting errors
/// takes much longer, and all of them are held in memory.
const LOOKS_WITH_ERRORS_MAX: (usize, usize) = (5_000, 2);

/// The code of data and configurations that break their schema.
const VIOLATION: &str = "schema_violation";

/// The code of schemas that cannot be used.
const INVALID: &str = "invalid_schema";

/// A compiled schema.
#[derive(Debug)]
pub(crate) struct Schema {
    validator: Validator,
    /// The text of the schema.
    text: Value,
    /// Bytes of the text.
    bytes: usize,
    has_references: bool,
    /// Whether a few bytes of data can take long.
    is_slow: bool,
}

/// Compiled schemas of topics.
#[derive(Debug)]
pub(crate) struct Schemas {
    compiled: RwLock<BTreeMap<TopicId, (Revision, Arc<Schema>)>>,
    /// Checks that take long run in a lane half as wide as the machine: they hold up each other,
    /// and no other request.
    lane: Arc<Semaphore>,
}

impl Default for Schemas {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        Self {
            compiled: RwLock::default(),
            lane: Arc::new(Semaphore::new((cores / 2).max(1))),
        }
    }
}

impl Schemas {
    /// The compiled schema of a topic, if it has one.
    ///
    /// # Errors
    /// A bug: it was checked when the topic was put.
    pub(crate) async fn of(
        &self,
        topology: &Topology,
        topic: &Topic,
    ) -> Result<Option<Arc<Schema>>, Denied> {
        let Some(schema) = &topic.settings.config.schema else {
            return Ok(None);
        };
        if let Some(known) = self.known(topic) {
            return Ok(Some(known));
        }
        // Boxed: the first event after a change pays for it, and not every one.
        let compiled = Box::pin(compile_elsewhere(schema.0.clone())).await?;
        let compiled = compiled.map_err(|_| Denied::bug("a stored schema does not compile"))?;
        let compiled = Arc::new(compiled);
        let mut cache = self
            .compiled
            .write()
            .unwrap_or_else(PoisonError::into_inner);
        cache.insert(topic.id, (topic.settings.version, Arc::clone(&compiled)));
        // Evicts deleted topics. The whole catalog is used, so that other accounts' topics stay.
        let whole = topology.whole.as_ref();
        let topology = whole.map_or(topology, |whole| &whole.topology);
        if cache.len() > topology.topics.len() {
            let topics = topology.topics.values();
            let live: BTreeSet<_> = topics.map(|route| route.topic.id).collect();
            cache.retain(|id, _| live.contains(id));
        }
        Ok(Some(compiled))
    }

    /// Runs a check that takes long off the threads that serve connections, in turn.
    ///
    /// # Errors
    /// A bug: it panicked.
    pub(crate) async fn elsewhere<R: Send + 'static>(
        &self,
        check: impl FnOnce() -> R + Send + 'static,
    ) -> Result<R, Denied> {
        let lane = Arc::clone(&self.lane);
        let place = lane.acquire_owned().await;
        let place = place.expect("the semaphore is never closed");
        let checked = tokio::task::spawn_blocking(move || {
            let result = check();
            // Kept until here: a client that goes away ends no check.
            drop(place);
            result
        });
        checked
            .await
            .map_err(|_| Denied::bug("a check of data panicked"))
    }

    fn known(&self, topic: &Topic) -> Option<Arc<Schema>> {
        let cache = self.compiled.read().unwrap_or_else(PoisonError::into_inner);
        let (version, schema) = cache.get(&topic.id)?;
        (*version == topic.settings.version).then(|| Arc::clone(schema))
    }
}

/// Compiles a schema off the threads that serve connections.
///
/// # Errors
/// The outer one is a bug; the inner one says what is wrong with the schema.
pub(crate) async fn compile_elsewhere(schema: Value) -> Result<Result<Schema, Problem>, Denied> {
    let compiled = tokio::task::spawn_blocking(move || compile(schema)).await;
    compiled.map_err(|_| Denied::bug("the compilation of a schema panicked"))
}

/// Compiles a schema by the draft that its `$schema` names, 2020-12 when it names none. The
/// problem's pointer is into the schema.
fn compile(schema: Value) -> Result<Schema, Problem> {
    let mut is_slow = false;
    let mut look = |keywords: &Map<String, Value>, pointer: &str| {
        is_slow |= may_take_long(keywords);
        unknown_draft(keywords, pointer)
    };
    if let Some(problem) = find(&schema, ("", false), &mut look) {
        return Err(problem);
    }
    let has_references = references::check(&schema)?;
    let patterns = PatternOptions::fancy_regex()
        .backtrack_limit(PATTERN_STEPS_MAX)
        .size_limit(PATTERN_BYTES_MAX);
    let options = jsonschema::options().offline();
    let options = options.with_pattern_options(patterns);
    let compiled = options.build(&schema).map_err(|error| {
        let detail = format!("the schema cannot be used: {}", error.masked());
        Problem::new(error.instance_path().as_str(), INVALID, detail)
    });
    let validator = compiled?;
    // `null` has no children to descend into, so a reference cycle shows up as too many looks.
    if has_references && references::looks(&schema, &Value::Null, LOOKS_MAX.0).is_none() {
        let detail = "references lead from a subschema back to it, or to too many others, for one \
                      place of the data";
        return Err(Problem::new("", INVALID, detail));
    }
    Ok(Schema {
        validator,
        bytes: schema.to_string().len(),
        text: schema,
        has_references,
        is_slow,
    })
}

/// Whether keywords can take long over a few bytes: references multiply, and patterns backtrack.
fn may_take_long(keywords: &Map<String, Value>) -> bool {
    let mut slow = ["$ref", "pattern", "patternProperties"].iter();
    let has_pattern = keywords.get("format").is_some_and(|it| it == "regex");
    has_pattern || slow.any(|it| keywords.contains_key(*it))
}

/// The longest `description` of a schema that an error repeats: a line or two.
const DESCRIPTION_BYTES_MAX: usize = 200;

/// Keywords whose values are data, in which `$schema` means nothing.
const DATA_KEYWORDS: [&str; 4] = ["const", "default", "enum", "examples"];

/// Keywords whose values have subschemas by names, which are no keywords.
const MAPS: [&str; 6] = [
    "$defs",
    "definitions",
    "dependencies",
    "dependentSchemas",
    "patternProperties",
    "properties",
];

/// Finds a problem in the keywords of a subschema, which stands at a pointer.
type Look<'l> = dyn FnMut(&Map<String, Value>, &str) -> Option<Problem> + 'l;

/// The first problem that `look` finds. The schema stands at `pointer`, and may be a map of
/// subschemas.
fn find(schema: &Value, (pointer, is_map): (&str, bool), look: &mut Look<'_>) -> Option<Problem> {
    match schema {
        Value::Object(members) => {
            if !is_map && let Some(problem) = look(members, pointer) {
                return Some(problem);
            }
            members.iter().find_map(|(name, value)| {
                let is = |keywords: &[&str]| !is_map && keywords.contains(&name.as_str());
                if is(&DATA_KEYWORDS) {
                    return None;
                }
                let pointer = problem::child(pointer, name);
                find(value, (&pointer, is(&MAPS)), look)
            })
        }
        Value::Array(items) => {
            let mut items = items.iter().enumerate();
            items.find_map(|(at, value)| {
                let pointer = problem::child(pointer, &at.to_string());
                find(value, (&pointer, false), look)
            })
        }
        _ => None,
    }
}

/// A `$schema` that names no draft that is known: rules that are read by another draft would be
/// ignored.
fn unknown_draft(keywords: &Map<String, Value>, pointer: &str) -> Option<Problem> {
    let uri = keywords.get("$schema")?.as_str()?;
    let is_unknown = Draft::from_schema_uri(uri) == Draft::Unknown;
    is_unknown.then(|| {
        let detail = "must name draft 4, 6 or 7, 2019-09 or 2020-12 of JSON Schema";
        Problem::new(problem::child(pointer, "$schema"), INVALID, detail)
    })
}

impl Schema {
    /// Whether data of this size is checked fast enough for a thread that serves connections.
    pub(crate) fn is_quick(&self, bytes: usize) -> bool {
        !self.is_slow && bytes <= HERE_BYTES_MAX && self.work(bytes) <= HERE_WORK_MAX
    }

    /// What is wrong with `value`, which has so many bytes; pointers are into it.
    pub(crate) fn violations(&self, value: &Value, bytes: usize, all: bool) -> Vec<Problem> {
        let whole = |detail: &str| vec![Problem::new("", VIOLATION, detail)];
        let is_sure = !self.has_references && self.work(bytes) <= SURE_WORK_MAX;
        if !is_sure && !self.looks_within(LOOKS_MAX, value, bytes) {
            return whole(
                "the schema looks at this data too often, or its references lead too deep: use \
                 less data, fewer levels, or a simpler schema",
            );
        }
        if self.validator.is_valid(value) {
            return Vec::new();
        }
        let told = bytes.min(DATA_WITH_ALL_ERRORS_BYTES_MAX);
        if !self.looks_within(LOOKS_WITH_ERRORS_MAX, value, told) {
            return whole("breaks the schema, which looks at this data too often to say where");
        }
        self.errors(value, all)
    }

    /// The most that a schema without references can do with data of so many bytes.
    fn work(&self, bytes: usize) -> usize {
        self.bytes.saturating_mul(bytes)
    }

    /// Whether the schema looks at data no more often than a limit says for so many bytes.
    fn looks_within(&self, (base, each): (usize, usize), value: &Value, bytes: usize) -> bool {
        let most = base.saturating_add(each.saturating_mul(bytes));
        references::looks(&self.text, value, most).is_some()
    }

    fn errors(&self, value: &Value, all: bool) -> Vec<Problem> {
        let Err(first) = self.validator.validate(value) else {
            return Vec::new();
        };
        let problem = |error: &jsonschema::ValidationError<'_>| {
            let pointer = error.instance_path().as_str();
            Problem::new(pointer, VIOLATION, self.detail(error))
        };
        if !all {
            return vec![problem(&first)];
        }
        let errors = self.validator.iter_errors(value).take(limit::PROBLEMS_MAX);
        errors.map(|error| problem(&error)).collect()
    }

    /// The text of an error. Few people can read a pattern, so the `description` that stands beside
    /// a pattern in the schema follows.
    fn detail(&self, error: &jsonschema::ValidationError<'_>) -> String {
        let detail = error.masked().to_string();
        let place = error.schema_path().as_str().strip_suffix("/pattern");
        let keywords = place.and_then(|place| self.text.pointer(place));
        let description = keywords.and_then(|it| it.get("description")?.as_str());
        match description.filter(|it| it.len() <= DESCRIPTION_BYTES_MAX) {
            Some(description) => format!("{detail}: {description}"),
            None => detail,
        }
    }
}

/// What is wrong with the data of an event; pointers are from `/data` on.
pub(crate) fn data_problems(schema: &Schema, event: &Event) -> Vec<Problem> {
    let Some(data) = event.json_data() else {
        let detail = "the topic has a schema, and the data is not JSON: publish JSON with the \
                      content type application/json";
        return vec![Problem::new("/data", VIOLATION, detail)];
    };
    let bytes = event.data.bytes().len();
    let all = bytes <= DATA_WITH_ALL_ERRORS_BYTES_MAX;
    problem::below("/data", schema.violations(&data, bytes, all))
}
