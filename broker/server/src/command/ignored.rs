//! Notes about options that the rest of the command line leaves without effect.
//!
//! Released scripts may pass them, so they are not refused.

use clap::parser::ValueSource;
use clap::{ArgMatches, Command};

/// When an option has no effect. Options are named without their dashes.
enum When {
    /// With this reason.
    Always(&'static str),
    With(&'static [&'static str]),
    Without(&'static [&'static str]),
    /// If the option has this value.
    Is(&'static str, &'static str),
}

/// Commands separated by commas, their options separated by spaces, and the condition. The
/// scenario of `bench` counts as a subcommand.
#[rustfmt::skip]
const RULES: &[(&str, &str, When)] = {
    use When::{Always, Is, With, Without};
    const SCENARIO: When = Always("this scenario does not use it");
    const FLOOR: When = Without(&["floor"]);
    &[
        ("publish,send", "skip", Without(&["batch-file"])),
        ("publish,send", "delay-seconds", With(&["deliver-at"])),
        ("publish", "explain", With(&["batch-file"])),
        ("plugin explain", "batch-file", Always("a batch is published, but not explained")),
        ("topic create", "schema-mode", Without(&["schema"])),
        ("topic create,topic update", "retention-seconds", Is("retention-bytes", "0")),
        ("queue create,queue update", "content-deduplication", Is("deduplication-seconds", "0")),
        ("queue dead-letters", "yes", Without(&["delete"])),
        ("subscription create", "fuel-per-second", Without(&["plugin", "jq"])),
        ("link update", "start", Always("only a new link starts there")),
        ("alarm create,alarm check", "missing", Without(&["match"])),
        ("alarm check", "notify severity repeat-seconds note enabled", Always("nobody is notified")),
        ("notifier create,notifier update", "secret", With(&["slack", "email", "queue", "topic"])),
        ("plugin backtest", "fail-if last sample from-sequence to-sequence to follow", With(&["cancel"])),
        ("plugin redo", "accept", With(&["dry-run"])),
        ("backup verify", "to data salvage", Always("`verify` writes no backup")),
        ("bench", "data", With(&["server"])),
        ("bench floor", "server retention-bytes", SCENARIO),
        ("bench idle,bench search,bench floor", "plugin", SCENARIO),
        ("bench receive,bench idle,bench backlog,bench backtest,bench expiry", "rate", FLOOR),
        ("bench publish,bench end-to-end,bench fan-out,bench idle,bench floor", "entries", SCENARIO),
        ("bench publish,bench backtest,bench search,bench expiry,bench floor", "max", SCENARIO),
        ("bench end-to-end", "queues", SCENARIO),
        (
            "bench publish,bench receive,bench backlog,bench idle,bench backtest,bench search,\
             bench expiry,bench floor",
            "queues in-flight tenants no-filters",
            SCENARIO,
        ),
        ("bench end-to-end,bench fan-out,bench push", "tenants no-filters", SCENARIO),
        ("bench tenants,bench push", "plugin max queues in-flight", SCENARIO),
        ("bench tenants", "entries", SCENARIO),
        ("bench push", "rate batch seconds", FLOOR),
    ]
};

/// Options whose values are `KEY=VALUE`, of which the last one with a key counts.
const KEYED: [&str; 2] = ["label", "attribute"];

/// A command line: the names of its subcommands, and each option that was typed with its values.
#[derive(Default)]
struct Typed {
    path: Vec<String>,
    options: Vec<(String, Vec<String>)>,
}

impl Typed {
    /// Adds the options of `command`, and then those of the subcommand that was chosen.
    fn read(mut self, command: &Command, matches: &ArgMatches) -> Self {
        for argument in command.get_arguments() {
            let id = argument.get_id().as_str();
            let is_typed = matches.try_contains_id(id).is_ok()
                && matches.value_source(id) == Some(ValueSource::CommandLine);
            if !is_typed {
                continue;
            }

            let values = matches.get_raw(id).into_iter().flatten();
            let values = values.map(|value| value.to_string_lossy().into_owned());
            match argument.get_long() {
                Some(long) => self.options.push((long.to_owned(), values.collect())),
                None if id == "scenario" => self.path.extend(values),
                None => {}
            }
        }

        if let Some((name, sub_matches)) = matches.subcommand()
            && let Some(subcommand) = command.find_subcommand(name)
        {
            self.path.push(subcommand.get_name().to_owned());
            return self.read(subcommand, sub_matches);
        }
        self
    }

    /// Returns the values of an option, if it was typed.
    fn values(&self, option: &str) -> Option<&[String]> {
        let (_, values) = self.options.iter().find(|(name, _)| name == option)?;
        Some(values)
    }

    /// Returns the first of these options that was typed.
    fn first_of(&self, options: &[&'static str]) -> Option<&'static str> {
        options
            .iter()
            .copied()
            .find(|option| self.values(option).is_some())
    }

    /// The end of the note, if the condition holds.
    fn reason(&self, when: &When) -> Option<String> {
        match when {
            When::Always(reason) => Some(format!(": {reason}")),
            When::With(others) => self
                .first_of(others)
                .map(|other| format!(" with --{other}")),
            When::Without(others) => {
                (self.first_of(others).is_none()).then(|| format!(" without --{}", others[0]))
            }
            When::Is(other, value) => {
                (self.values(other)? == [*value]).then(|| format!(" with --{other} {value}"))
            }
        }
    }
}

/// One note for each typed option that has no effect.
pub(super) fn notes(command: &Command, matches: &ArgMatches) -> Vec<String> {
    let typed = Typed::default().read(command, matches);
    let mut notes = notes_of_rules(&typed);

    for field in typed.values("unset").into_iter().flatten() {
        let option = field.replace('_', "-");
        if typed.values(&option).is_some() {
            notes.push(format!("--unset {field} has no effect with --{option}"));
        }
    }

    for option in KEYED {
        notes.extend(notes_of_repeated_keys(&typed, option));
    }
    notes
}

/// One note for each typed option that one of the [`RULES`] leaves without effect.
fn notes_of_rules(typed: &Typed) -> Vec<String> {
    // With a space at the end, a rule matches only whole names of commands.
    let path = format!("{} ", typed.path.join(" "));

    let mut notes = Vec::new();
    for (commands, options, when) in RULES {
        let applies = commands
            .split(',')
            .any(|command| path.starts_with(&format!("{command} ")));
        if applies && let Some(reason) = typed.reason(when) {
            let given = options
                .split(' ')
                .filter(|option| typed.values(option).is_some());
            notes.extend(given.map(|option| format!("--{option} has no effect{reason}")));
        }
    }
    notes
}

/// One note for each `KEY=VALUE` of `option` that replaces another value of its key.
fn notes_of_repeated_keys(typed: &Typed, option: &str) -> Vec<String> {
    let pairs = typed.values(option).into_iter().flatten();
    let keys = Vec::from_iter(pairs.filter_map(|pair| Some(pair.split_once('=')?.0)));

    let mut notes = Vec::new();
    for (index, key) in keys.iter().enumerate() {
        // These attributes can also be set by an option of the same name.
        let has_option = option == "attribute" && ["type", "source", "data"].contains(key);
        if keys[..index].contains(key) || (has_option && typed.values(key).is_some()) {
            notes.push(format!(
                "--{option} {key}=… replaces another value of {key}"
            ));
        }
    }
    notes
}

#[cfg(test)]
mod tests {
    use super::super::{definition, without_variables};
    use super::*;

    #[test]
    fn each_rule_names_options_that_its_commands_have() {
        let root = definition();
        for (commands, options, when) in RULES {
            let others = match when {
                When::Always(_) => Vec::new(),
                When::With(all) | When::Without(all) => all.to_vec(),
                When::Is(other, _) => vec![*other],
            };
            for path in commands.split(',') {
                let (mut command, mut known) = (&root, Vec::new());
                for name in path
                    .split(' ')
                    .take(if path.starts_with("bench") { 1 } else { 2 })
                {
                    command = command.find_subcommand(name).expect(path);
                    known.extend(command.get_arguments().filter_map(clap::Arg::get_long));
                }
                for option in options.split(' ').chain(others.iter().copied()) {
                    assert!(known.contains(&option), "{path} --{option}");
                }
            }
        }
    }

    #[test]
    fn only_options_without_effect_get_a_note() {
        for (line, expected) in [
            ("send q x --delay-seconds 5", ""),
            (
                "send q --skip 5 --id x",
                "--skip has no effect without --batch-file",
            ),
            ("bench publish --rate 5", ""),
            (
                "bench idle --rate 5",
                "--rate has no effect without --floor",
            ),
            (
                "backup --to a verify b",
                "--to has no effect: `verify` writes no backup",
            ),
            ("queue create q --label a=1 --label b=1", ""),
            (
                "queue create q --label a=1 --label a=2",
                "--label a=… replaces another value of a",
            ),
            (
                "queue update q --unset delay_seconds --delay-seconds 5",
                "--unset delay_seconds has no effect with --delay-seconds",
            ),
        ] {
            let mut command = without_variables(definition());
            let words = ["millrace"].into_iter().chain(line.split(' '));
            let matches = command.try_get_matches_from_mut(words).expect(line);
            assert_eq!(notes(&command, &matches).join("; "), expected, "{line}");
        }
    }
}
