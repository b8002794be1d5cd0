//! Turns `--plugin` and `--jq` into the stages of a pipeline, in the order given.
//!
//! A *stage* is one plugin with its configuration, and a *binding* is its JSON form in the API. A
//! *version* of a subscription or admission is its whole pipeline.

pub(crate) mod bypass;
mod options;
pub(crate) mod pins;
pub(crate) mod shorthand;
pub(crate) mod timers;

use serde_json::{Map, Value, json};

use super::values::{PluginChoice, Subscription};
use crate::client::response::{Binding, decode};
pub(crate) use crate::client::shipped::JQ;
use crate::client::{Client, Endpoint};
use crate::failure::{self, Usage};
pub(crate) use options::{read_expression, typed_expression};
use pins::{Pin, PinOptions};
use shorthand::{Purpose, Target};

/// The placeholder for the version of an equal existing stage, or else the default. No real version
/// contains `@`.
const MATCHING: &str = "@matching";

/// The placeholder for the default version. It is used when an existing plugin is named without a
/// configuration.
const NEWEST: &str = "@newest";

const POSITIONAL: &str = "stages";
const PLUGIN: &str = "plugin";
const CONFIG: &str = "config";
const JQ_FILE: &str = "jq-file";
const USE_VERSION: &str = "use-version";
const NO_PLUGIN: &str = "no-plugin";
const LOOKUP: &str = "lookup";
const NO_LOOKUPS: &str = "no-lookups";
const JQ_VERSION: &str = "jq-version";

/// The version that a `plugin` command names, also in positional arguments.
pub(crate) type VersionArgs = Stages<IN_COMMAND>;

/// The version in the options of a subscription.
pub(crate) type PluginOptions = Stages<IN_SUBSCRIPTION>;

/// The admission in the options of a topic.
pub(crate) type AdmissionOptions = Stages<IN_TOPIC>;

const IN_COMMAND: usize = 0;
const IN_SUBSCRIPTION: usize = 1;
const IN_TOPIC: usize = 2;

/// The flag names of one kind of command. `FLAGS` is indexed by the constants above.
struct Flags {
    plugin: &'static str,
    config: &'static str,
    jq: &'static str,
    jq_file: &'static str,
    owner: &'static str,
}

#[rustfmt::skip]
const FLAGS: [Flags; 3] = [
    Flags { plugin: PLUGIN, config: CONFIG, jq: JQ, jq_file: JQ_FILE, owner: "subscription" },
    Flags { plugin: PLUGIN, config: "plugin-config", jq: JQ, jq_file: JQ_FILE, owner: "subscription" },
    Flags { plugin: "admission", config: "admission-config", jq: "admission-jq", jq_file: "admission-jq-file",
        owner: "topic" },
];

/// A version as given on the command line. `PLACE` selects the flag names.
#[derive(Debug)]
pub(crate) struct Stages<const PLACE: usize> {
    /// `None` if no version was named, and empty for `--no-plugin`.
    stages: Option<Vec<Stage>>,
    /// A configuration that was given without a plugin.
    config: Option<Value>,
    /// The number of a version that the broker keeps.
    number: Option<u64>,
    pins: PinOptions,
}

#[derive(Debug)]
struct Stage {
    plugin: PluginChoice,
    config: Option<Value>,
    /// The lookups that follow it on the command line.
    lookups: Vec<Pin>,
    /// The field `lookups` of a deployment, backtest or redo. Without it, the broker inherits.
    resolved_lookups: Option<Value>,
}

impl Stage {
    fn new(plugin: PluginChoice, config: Option<Value>) -> Self {
        Self {
            plugin,
            config,
            lookups: Vec::new(),
            resolved_lookups: None,
        }
    }

    /// Names a stage that is in the API's form.
    fn from_binding(binding: &Value) -> anyhow::Result<Self> {
        let Binding {
            name,
            version,
            config,
            ..
        } = decode(binding)?;
        let version = Some(version);
        Ok(Self::new(PluginChoice { name, version }, Some(config)))
    }

    /// Returns the version, or a placeholder. `is_existing` means that the stage replaces a stage
    /// of the same plugin.
    fn version(&self, is_existing: bool) -> &str {
        match &self.plugin.version {
            Some(version) => version,
            None if is_existing && self.config.is_none() => NEWEST,
            None => MATCHING,
        }
    }

    /// Builds the stage for a deployment, backtest or redo, where the broker inherits the
    /// configuration.
    fn to_rollout_json(&self) -> Value {
        let mut stage =
            json!({"name": self.plugin.name, "version": self.version(true), "config": self.config});
        if let Some(lookups) = &self.resolved_lookups {
            stage["lookups"] = lookups.clone();
        }
        stage
    }
}

/// Returns the configuration with which [`JQ`] runs an expression.
pub(crate) fn jq_config(expression: &str) -> Value {
    json!({ "expression": expression })
}

impl VersionArgs {
    /// The ids of the arguments that name a version.
    pub(crate) const IDS: [&str; 9] = [
        POSITIONAL,
        PLUGIN,
        JQ,
        JQ_FILE,
        NO_PLUGIN,
        USE_VERSION,
        LOOKUP,
        NO_LOOKUPS,
        JQ_VERSION,
    ];

    /// Chooses the versions that were not named. It must precede [`Self::add_to`].
    pub(crate) async fn resolve(
        &mut self,
        client: &mut Client,
        on: &Subscription,
    ) -> anyhow::Result<()> {
        let stages = self.stages.as_deref().unwrap_or_default();
        let sets_pins =
            self.pins.is_given() || stages.iter().any(|stage| !stage.lookups.is_empty());
        if !sets_pins && stages.iter().all(|stage| stage.plugin.version.is_some()) {
            return Ok(());
        }

        let owner = if on.is_admission() {
            Endpoint::of(["v1", "topics", &on.topic])
        } else {
            on.path()
        };
        // Without the current pins, those that are not named would be lost.
        let current = if sets_pins {
            client.get(owner).await?
        } else {
            shorthand::fetch_current(client, owner).await?
        };

        let current_stages = inherited_stages(&current);
        if let Some(stages) = &self.stages {
            warn_of_dropped_stages(&current_stages, stages);
        }
        if sets_pins {
            self.resolve_pins(client, &current_stages).await?;
        }

        let target = Target {
            current: &current,
            owner: Some(on.path()),
            purpose: Purpose::Rollout,
        };
        for (index, stage) in self.stages.iter_mut().flatten().enumerate() {
            if stage.plugin.version.is_none() {
                let wanted = stage.to_rollout_json();
                let version = shorthand::version(client, &wanted, index, &target).await?;
                stage.plugin.version = Some(version);
            }
        }
        Ok(())
    }

    /// Chooses the pins, and the versions of jq that follow from them, as an update would.
    async fn resolve_pins(
        &mut self,
        client: &mut Client,
        current_stages: &[Value],
    ) -> anyhow::Result<()> {
        let mut bindings = self.bindings(current_stages)?.unwrap_or_default();
        if self.stages.is_none() {
            let stages = bindings.iter().map(Stage::from_binding);
            self.stages = Some(stages.collect::<anyhow::Result<_>>()?);
        }

        for (stage, binding) in self.stages.iter_mut().flatten().zip(&mut bindings) {
            pins::resolve(client, binding, &Value::Null).await?;
            stage.plugin.version = if shorthand::has_placeholder(binding) {
                None
            } else {
                binding["version"].as_str().map(str::to_owned)
            };
            stage.resolved_lookups = Some(binding.get("lookups").cloned().unwrap_or(json!({})));
        }
        Ok(())
    }

    /// Adds the version to a request: one plugin as the field `single`, and otherwise `plugins`.
    pub(crate) fn add_to(&self, request: &mut Value, single: &str) {
        if let Some(number) = self.number {
            request["use_version"] = json!(number);
        }
        match self.stages.as_deref() {
            None => {}
            Some([only]) => request[single] = only.to_rollout_json(),
            Some(stages) => {
                request["plugins"] = stages.iter().map(Stage::to_rollout_json).collect();
            }
        }
    }
}

/// Warns if a command names part of a pipeline, which is easily taken for an edit of that part.
fn warn_of_dropped_stages(current_stages: &[Value], stages: &[Stage]) {
    if stages.is_empty() || stages.len() >= current_stages.len() {
        return;
    }

    let names = current_stages
        .iter()
        .filter_map(|stage| stage["name"].as_str());
    failure::warn(&format!(
        "this replaces the whole pipeline ({}) with fewer stages; to keep the others, list all",
        Vec::from_iter(names).join(" | ")
    ));
}

/// Returns the stages of a subscription or topic from which a deployment, backtest or redo
/// inherits. During a guarded switch, they are those of the canary.
fn inherited_stages(current: &Value) -> Vec<Value> {
    let mut trials = [&current["canary"], &current["admission_canary"]].into_iter();
    let switched = trials.find(|trial| trial["share_percent"] == 100 && trial["migrates"] != true);
    let holder = switched.or(current.get("admission")).unwrap_or(current);
    with_later(holder).cloned().collect()
}

impl<const PLACE: usize> Stages<PLACE> {
    /// Returns whether the options name stages.
    pub(crate) fn is_given(&self) -> bool {
        self.stages.is_some()
    }

    /// Builds the API's form of the stages, if the options name or configure any.
    fn bindings(&self, current_stages: &[Value]) -> Result<Option<Vec<Value>>, Usage> {
        let flags = &FLAGS[PLACE];
        if let Some(stages) = &self.stages {
            let mut bindings = Vec::new();
            for index in 0..stages.len() {
                bindings.push(binding(flags, stages, index, current_stages, &self.pins)?);
            }
            if !self.pins.clears {
                pins::warn_of_dropped(current_stages, &bindings);
            }
            return Ok(Some(bindings));
        }

        let mut bindings = match &self.config {
            Some(config) => vec![reconfigure(flags, current_stages, config)?],
            None if self.pins.is_given() => current_stages.to_vec(),
            None => return Ok(None),
        };
        if self.pins.is_given() {
            self.pins.edit(&mut bindings, flags.owner)?;
        }
        Ok(Some(bindings))
    }
}

impl AdmissionOptions {
    /// Builds a topic's new `admission`. Configurations that are not given are kept from `current`.
    pub(crate) fn setting(&self, current: &Value) -> Result<Option<Value>, Usage> {
        let current_stages = Vec::from_iter(with_later(current).cloned());
        let bindings = self.bindings(&current_stages)?;
        Ok(bindings.map(|stages| admission(&stages, current)))
    }
}

/// Builds a topic's `admission` from `stages` and the other fields of the `current` one.
pub(crate) fn admission(stages: &[Value], current: &Value) -> Value {
    let [first, then @ ..] = stages else {
        return Value::Null;
    };
    let mut admission = current.as_object().cloned().unwrap_or_default();
    admission.insert("plugin".to_owned(), first.clone());
    match then {
        [] => admission.remove("then"),
        _ => admission.insert("then".to_owned(), then.into()),
    };
    admission.into()
}

/// Like [`listed_in`], but includes the later stages (`then`) of an `admission`.
pub(crate) fn with_later(holder: &Value) -> impl Iterator<Item = &Value> {
    let later = holder["then"].as_array().into_iter().flatten();
    listed_in(holder).iter().chain(later)
}

impl PluginOptions {
    /// Returns the fields that change in a subscription. Configurations that are not given are kept
    /// from `current`.
    pub(crate) fn fields(&self, current: &Value) -> Result<Map<String, Value>, Usage> {
        let stages = match self.bindings(listed_in(current))? {
            Some(stages) => stages,
            // Responses always have `plugin`, so its absence means `--unset plugin`.
            None if current.get("plugin").is_none() => Vec::new(),
            None => return Ok(Map::new()),
        };

        let mut fields = Map::new();
        for field in ["plugin", "plugins"] {
            // During a trial, `plugin` is always sent: an update that names plugins ends the trial.
            if !current[field].is_null() || (field == "plugin" && current["canary"].is_object()) {
                fields.insert(field.to_owned(), Value::Null);
            }
        }

        match &stages[..] {
            [] => None,
            [only] => fields.insert("plugin".to_owned(), only.clone()),
            _ => fields.insert("plugins".to_owned(), stages.into()),
        };
        Ok(fields)
    }
}

/// Builds the API's form of the stage at `index`. As in a deployment, it inherits from the current
/// stage of the same plugin.
fn binding(
    flags: &Flags,
    stages: &[Stage],
    index: usize,
    current_stages: &[Value],
    options: &PinOptions,
) -> Result<Value, Usage> {
    let Stage {
        plugin,
        config,
        lookups,
        ..
    } = &stages[index];
    let name = &plugin.name;
    let count = |stages: &[Stage]| {
        stages
            .iter()
            .filter(|stage| stage.plugin.name == *name)
            .count()
    };
    let same_plugin = Vec::from_iter(current_stages.iter().filter(|stage| stage["name"] == *name));
    let has_same_config = |stage: &&Value| stage.get("config") == config.as_ref();
    let inherited = match &same_plugin[..] {
        [] => None,
        [only] => Some(*only),
        // The plugin occurs as often as before, so its stages correspond in order.
        _ if same_plugin.len() == count(stages) => Some(same_plugin[count(&stages[..index])]),
        _ if config.is_some() => same_plugin.iter().copied().find(has_same_config),
        _ => {
            return Err(Usage::new(format!(
                "the {} has {} stages of {name}: add --{} after stage {}",
                flags.owner,
                same_plugin.len(),
                flags.config,
                index + 1
            )));
        }
    };

    let mut binding = inherited
        .cloned()
        .unwrap_or_else(|| json!({ "name": name }));
    binding["version"] = json!(stages[index].version(inherited.is_some()));
    if let Some(config) = config {
        binding["config"] = config.clone();
    }

    options.pin(&mut binding, lookups);
    if plugin.version.is_none() {
        options.choose_jq_version(&mut binding);
    }
    Ok(binding)
}

/// Replaces the configuration of the only stage.
fn reconfigure(flags: &Flags, current_stages: &[Value], config: &Value) -> Result<Value, Usage> {
    let why = match current_stages {
        [only] => {
            let mut binding = only.clone();
            binding["config"] = config.clone();
            return Ok(binding);
        }
        [] => "has no plugin",
        _ => "has a pipeline, so list all its stages",
    };
    let Flags {
        config,
        plugin,
        owner,
        ..
    } = flags;
    let sentence = format!("--{config} requires --{plugin}: the {owner} {why}");
    Err(Usage::new(sentence))
}

/// Returns the stages in the fields `plugin` and `plugins` of an object.
pub(crate) fn listed_in(holder: &Value) -> &[Value] {
    match (&holder["plugin"], &holder["plugins"]) {
        (Value::Null, Value::Array(stages)) => stages,
        (Value::Null, _) => &[],
        (only, _) => std::slice::from_ref(only),
    }
}

/// Returns the stages of a topic, subscription or link, including those on trial.
fn all_stages(config: &Value) -> impl Iterator<Item = &Value> {
    let holders = [
        config,
        &config["canary"],
        &config["admission"],
        &config["admission_canary"],
    ];
    holders.into_iter().flat_map(with_later)
}

/// Returns the plugin versions that a topic or subscription uses.
pub(crate) fn used(config: &Value) -> impl Iterator<Item = String> {
    all_stages(config).filter_map(|plugin| {
        let name = plugin["name"].as_str()?;
        let version = plugin["version"].as_str()?;
        Some(format!("{name}@{version}"))
    })
}

/// Returns the lookups that a topic, subscription or link pins, each as `NAME@VERSION`.
pub(crate) fn pinned(config: &Value) -> impl Iterator<Item = String> {
    let pins = all_stages(config).flat_map(pins::of);
    pins.map(|(name, version)| format!("{name}@{version}"))
}

/// Converts a subscription or topic to the form that the broker stores, which uses `plugins` only
/// for several stages.
pub(crate) fn normalized(subscription: &Value) -> Value {
    let mut subscription = subscription.clone();
    for pointer in ["", "/canary", "/admission_canary"] {
        let holder = subscription.pointer_mut(pointer);
        let Some(holder) = holder.and_then(Value::as_object_mut) else {
            continue;
        };
        if holder.get("plugin").is_some_and(|plugin| !plugin.is_null()) {
            continue;
        }

        let stages = holder.get("plugins").and_then(Value::as_array);
        let plugin = match stages.map(Vec::as_slice) {
            Some([only]) => only.clone(),
            // A canary keeps its empty list.
            Some([]) if pointer.is_empty() => Value::Null,
            _ => continue,
        };
        // With `null`, a comparison also fails if the broker has a pipeline.
        holder.insert("plugins".to_owned(), Value::Null);
        holder.insert("plugin".to_owned(), plugin);
    }
    subscription
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{parse, try_parse};

    fn request(line: &str) -> Result<Value, clap::Error> {
        let version: VersionArgs = try_parse(&Vec::from_iter(line.split(' ')))?;
        let mut request = json!({});
        version.add_to(&mut request, "plugin");
        Ok(request)
    }

    fn stage(name: &str, config: &Value) -> Value {
        json!({"name": name, "version": "1.0.0", "config": config})
    }

    #[test]
    fn stages_keep_their_order_and_each_has_its_configuration() {
        let line = "a@1.0.0 --jq .x --plugin b@1.0.0 --config [1] c@1.0.0 --config [2]";
        let stages = [
            stage("a", &Value::Null),
            json!({"name": "jq", "version": MATCHING, "config": {"expression": ".x"}}),
            stage("b", &json!([1])),
            stage("c", &json!([2])),
        ];
        assert_eq!(request(line).unwrap(), json!({ "plugins": stages }));
        let single = json!({"plugin": stage("a", &json!([1]))});
        assert_eq!(request("--config [1] a@1.0.0").unwrap(), single);
        assert_eq!(request("--no-plugin").unwrap(), json!({"plugins": []}));
    }

    #[test]
    fn an_expression_can_come_from_a_file_as_an_editor_saves_it() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("slim.jq");
        std::fs::write(&file, "\u{feff}# slim\r\n{id}\r\n").unwrap();
        let sent = request(&format!("--jq .a --jq-file {} --jq .b", file.display())).unwrap();
        let expressions = sent["plugins"].as_array().unwrap().iter();
        let expressions = Vec::from_iter(expressions.map(|it| &it["config"]["expression"]));
        assert_eq!(expressions, [".a", "# slim\n{id}", ".b"]);
        assert!(request("--jq-file missing.jq").is_err());
    }

    #[test]
    fn a_configuration_without_its_plugin_is_refused() {
        for line in [
            "--config [1]",
            "--jq . --config [1]",
            "--config [1] a@1 b@1",
            "a@1 --config [1] --config [2]",
            "--no-plugin --config [1]",
            "--no-plugin a@1",
            "--use-version 2 a@1",
        ] {
            assert!(request(line).is_err(), "{line}");
        }
    }

    #[test]
    fn an_update_replaces_the_pipeline_and_keeps_configurations() {
        let stages = [stage("a", &json!([1])), stage("a", &json!([2]))];
        let current = json!({"plugin": null, "plugins": stages});
        let fields = |line: &[&str], current| parse::<PluginOptions>(line).fields(current);
        let same = fields(&["--plugin", "a@1.0.0", "--plugin", "a@1.0.0"], &current);
        assert_eq!(json!(same.unwrap()), json!({ "plugins": stages }));
        assert!(fields(&["--plugin", "a@1.0.0"], &current).is_err());
        assert!(fields(&["--plugin-config", "{}"], &current).is_err());
        assert!(fields(&[], &current).unwrap().is_empty());
        let unset = json!({ "plugins": stages });
        let changes = fields(&[], &unset).unwrap();
        assert_eq!(json!(changes), json!({"plugins": null}));
    }
}
