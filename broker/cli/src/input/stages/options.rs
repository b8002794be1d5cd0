//! Declares and reads the options that name the stages of a version.

use std::path::Path;

use clap::builder::NonEmptyStringValueParser;
use clap::error::ErrorKind;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, value_parser};
use millrace_trust::text;

use super::pins::{self, Pin, PinOptions};
use super::{
    CONFIG, FLAGS, IN_COMMAND, IN_SUBSCRIPTION, IN_TOPIC, JQ, JQ_FILE, JQ_VERSION, LOOKUP,
    NO_LOOKUPS, NO_PLUGIN, PLUGIN, POSITIONAL, Stage, Stages, USE_VERSION, jq_config,
};
use crate::input::values::{JsonArg, PluginChoice};

const JQ_HELP: &str = "repeatable. An expression keeps the version of jq that it has or had. A new \
                       one gets the cluster's newest";

/// Reads a jq expression from a file. Line endings are normalized, because they differ between
/// checkouts and must not create a new version.
pub(crate) fn read_expression(file: &str) -> Result<String, String> {
    let expression = text::read(Path::new(file))?.replace("\r\n", "\n");
    Ok(expression.trim_end().to_owned())
}

/// Parses an expression on the command line. Strips a byte order mark, which `"$(cat FILE)"` keeps.
pub(crate) fn typed_expression(text: &str) -> Result<String, &'static str> {
    let is_jq_file = Path::new(text)
        .extension()
        .is_some_and(|extension| extension == "jq");
    if is_jq_file && Path::new(text).is_file() {
        return Err("this is a file: add `-file` to the name of the option, as in --jq-file");
    }
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

/// Returns the values of an argument, each with its position on the command line.
fn values_with_positions<T: Clone + Send + Sync + 'static>(
    matches: &ArgMatches,
    id: &str,
) -> Vec<(usize, T)> {
    let positions = matches.indices_of(id).into_iter().flatten();
    let values = matches.get_many::<T>(id).into_iter().flatten();
    positions.zip(values.cloned()).collect()
}

/// Gives each `--lookup` to its stage. `stages` are sorted by their positions.
fn read_pins(matches: &ArgMatches, stages: &mut [(usize, Stage)]) -> Result<PinOptions, String> {
    let mut options = PinOptions {
        unattached: Vec::new(),
        clears: matches.get_flag(NO_LOOKUPS),
        jq_version: matches.get_one(JQ_VERSION).cloned(),
    };

    for (position, pin) in values_with_positions::<Pin>(matches, LOOKUP) {
        let pins = match &mut *stages {
            [] => &mut options.unattached,
            [(_, only)] => &mut only.lookups,
            pipeline => {
                let preceding = pipeline.iter_mut().rfind(|(start, _)| *start < position);
                let (_, stage) =
                    preceding.ok_or("each lookup must follow the stage that uses it")?;
                &mut stage.lookups
            }
        };
        pins.push(pin);
        pins::check_distinct(pins)?;
    }

    let mut plugins = stages.iter().map(|(_, stage)| &stage.plugin);
    let has_unversioned_jq = plugins.any(|plugin| plugin.name == JQ && plugin.version.is_none());
    if options.jq_version.is_some() && !stages.is_empty() && !has_unversioned_jq {
        return Err("--jq-version needs a jq stage that does not name its version".to_owned());
    }
    Ok(options)
}

/// Declares the options of [`PinOptions`].
fn pin_args(place: usize) -> [Arg; 3] {
    let lookup = Arg::new(LOOKUP)
        .value_name("NAME[@VERSION]")
        .action(ArgAction::Append)
        .value_parser(value_parser!(Pin))
        .help(
            "Lookup for the preceding stage; repeatable. Other pins are kept [default version: the \
             stage's, or else the one in force]",
        );
    let no_lookups = Arg::new(NO_LOOKUPS)
        .action(ArgAction::SetTrue)
        .help("Remove the pins of all lookups that this command does not name");
    let jq_version = Arg::new(JQ_VERSION)
        .value_name("VERSION")
        .value_parser(NonEmptyStringValueParser::new())
        .help(
            "Version of the jq stages, such as 1.3.0 [default: the newest, for a new expression]",
        );

    if place == IN_TOPIC {
        return [
            lookup.long("admission-lookup").alias(LOOKUP),
            no_lookups.long("no-admission-lookups").alias(NO_LOOKUPS),
            jq_version.long("admission-jq-version").alias(JQ_VERSION),
        ];
    }
    let options = [
        lookup.long(LOOKUP),
        no_lookups.long(NO_LOOKUPS),
        jq_version.long(JQ_VERSION),
    ];
    options.map(|option| option.conflicts_with(NO_PLUGIN))
}

impl<const PLACE: usize> FromArgMatches for Stages<PLACE> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut plugins = values_with_positions::<PluginChoice>(matches, PLUGIN);
        if PLACE == IN_COMMAND {
            plugins.extend(values_with_positions(matches, POSITIONAL));
        }

        let mut configs = values_with_positions::<JsonArg>(matches, CONFIG);
        // With a single plugin, `--config` may come before or after it.
        let mut config = None;
        if plugins.len() <= 1 && configs.len() == 1 {
            config = configs.pop().map(|(_, JsonArg(config))| config);
        }

        // Each plugin and each jq expression is a stage, in the order of the command line.
        let mut stages = Vec::new();
        for (position, plugin) in plugins {
            let config = config.take();
            stages.push((position, Stage::new(plugin, config)));
        }
        let expressions = [JQ, JQ_FILE].map(|id| values_with_positions::<String>(matches, id));
        for (position, expression) in expressions.into_iter().flatten() {
            let name = JQ.to_owned();
            let plugin = PluginChoice {
                name,
                version: None,
            };
            let config = Some(jq_config(&expression));
            stages.push((position, Stage::new(plugin, config)));
        }
        stages.sort_by_key(|(position, _)| *position);

        // Each remaining configuration belongs to the stage before it.
        let misplaced = || {
            let flag = FLAGS[PLACE].config;
            let sentence = format!("each --{flag} must follow the plugin that it configures\n");
            clap::Error::raw(ErrorKind::ArgumentConflict, sentence)
        };
        for (position, JsonArg(config)) in configs {
            let preceding = stages.iter_mut().rfind(|(start, _)| *start < position);
            let unconfigured = preceding.filter(|(_, stage)| stage.config.is_none());
            let (_, stage) = unconfigured.ok_or_else(misplaced)?;
            stage.config = Some(config);
        }

        let is_named = !stages.is_empty() || (PLACE != IN_TOPIC && matches.get_flag(NO_PLUGIN));
        // A configuration without a plugin is allowed only in an update of the existing one.
        if config.is_some() && (is_named || PLACE == IN_COMMAND) {
            return Err(misplaced());
        }

        let pins = read_pins(matches, &mut stages)
            .map_err(|why| clap::Error::raw(ErrorKind::ArgumentConflict, format!("{why}\n")))?;
        let stages = is_named.then(|| stages.into_iter().map(|(_, stage)| stage).collect());
        let number = match PLACE {
            IN_COMMAND => matches.get_one(USE_VERSION).copied(),
            _ => None,
        };
        Ok(Self {
            stages,
            config,
            number,
            pins,
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl<const PLACE: usize> Args for Stages<PLACE> {
    fn augment_args(command: Command) -> Command {
        let repeated = |id, value_name| {
            Arg::new(id)
                .value_name(value_name)
                .action(ArgAction::Append)
        };
        let versions = || value_parser!(PluginChoice);

        let flags = &FLAGS[PLACE];
        let plugin = repeated(PLUGIN, "NAME@VERSION").long(flags.plugin);
        let plugin = plugin.value_parser(versions()).help(format!(
            "Plugin to run; repeat it or combine it with --{} for a pipeline, in order",
            flags.jq
        ));

        let config = match PLACE {
            IN_COMMAND => repeated(CONFIG, "JSON").alias("plugin-config"),
            _ => repeated(CONFIG, "JSON|FILE"),
        };
        let config = config.long(flags.config).help(format!(
            "Configuration of the preceding plugin, as JSON or a JSON file [default: the {}'s]",
            flags.owner
        ));
        let config = config.value_parser(value_parser!(JsonArg));

        let jq = repeated(JQ, "EXPRESSION").long(flags.jq);
        let jq = jq.value_parser(typed_expression);
        let jq_file = repeated(JQ_FILE, "FILE").long(flags.jq_file);
        let jq_file = jq_file.value_parser(read_expression);
        let jq_file = jq_file.help(format!("As --{}, with the expression in a file", flags.jq));

        if PLACE == IN_TOPIC {
            let help = format!(
                "jq expression that changes or refuses each event before it is stored; {JQ_HELP}"
            );
            let options = [plugin, config, jq.help(help), jq_file]
                .into_iter()
                .chain(pin_args(PLACE));
            return command.args(options.map(|option| option.help_heading("Admission")));
        }

        let jq = jq.help(format!(
            "jq expression that reshapes, filters or routes each event; {JQ_HELP}"
        ));
        let no_plugin = Arg::new(NO_PLUGIN)
            .long(NO_PLUGIN)
            .action(ArgAction::SetTrue)
            .conflicts_with_all([PLUGIN, JQ, JQ_FILE])
            .help("Run no plugin");
        let options = [plugin, config, jq, jq_file].into_iter();
        let options = options.chain(pin_args(PLACE)).chain([no_plugin]);
        if PLACE == IN_SUBSCRIPTION {
            return command.args(options.map(|option| option.help_heading("Plugin")));
        }

        let positional = repeated(POSITIONAL, "PLUGIN")
            .value_parser(versions())
            .conflicts_with(NO_PLUGIN)
            .help("Name and version; several form a pipeline, in order");
        let number = Arg::new(USE_VERSION)
            .long(USE_VERSION)
            .value_name("N")
            .value_parser(value_parser!(u64).range(1..))
            .conflicts_with_all([POSITIONAL, PLUGIN, JQ, JQ_FILE, NO_PLUGIN])
            .conflicts_with_all([LOOKUP, NO_LOOKUPS, JQ_VERSION])
            .help("Use this version from `plugin versions`");
        command.arg(positional).args(options).arg(number)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}
