//! `millrace --help`: the commands in groups, on one screen.

use std::fmt::Write as _;

use clap::Command;
use clap::builder::StyledStr;

/// A section of the help.
struct Group {
    title: &'static str,
    /// The everyday commands, which get a line each.
    explained: &'static str,
    /// The rarer commands, which are only named.
    named: &'static str,
}

/// The group that also names every command that is in no group, such as that of a new resource.
const RESOURCES: &str = "Single resources";

/// The commands in the order in which a newcomer needs them.
const GROUPS: [Group; 5] = [
    Group {
        title: "Run a broker, and change it with a project file",
        explained: "serve test plan apply changes rollback redo",
        named: "promote console",
    },
    Group {
        title: "Events",
        explained: "publish receive find explain resend retry",
        named: "erase parked send ack nack reject extend release",
    },
    Group {
        title: RESOURCES,
        explained: "queue topic subscription plugin",
        named: "lookup schedule alarm",
    },
    Group {
        title: "Operate",
        explained: "doctor cluster backup",
        named: "top restore check import config bench error completions",
    },
    Group {
        title: "Access",
        explained: "login user",
        named: "key policy account team collaborator audit cert whoami logout",
    },
];

/// The commands that `redo`, `resend` and `retry` supersede. Only the reference lists them.
const SUPERSEDED: [(&str, &str); 5] = [
    ("queue", "retry"),
    ("queue", "redrive"),
    ("queue", "rewind"),
    ("parked", "redrive"),
    ("plugin", "redo"),
];

/// What a newcomer does first.
const FIRST_STEPS: &str = "\
Start with `millrace serve`, and follow the quick start at
http://127.0.0.1:7440/docs to write and apply a millrace.yaml.
";

/// Sets a help text that lists the subcommands in groups, which clap cannot do by itself.
pub(super) fn grouped(command: Command) -> Command {
    let styles = command.get_styles().clone();
    let header = *styles.get_header();
    let literal = *styles.get_literal();
    let mut template = "{about-with-newline}{usage-heading} {usage}; for details, run \
                        `millrace help COMMAND`\n"
        .to_owned();

    let listed = GROUPS
        .map(|group| format!("{} {}", group.explained, group.named))
        .join(" ");
    let shown = command
        .get_subcommands()
        .filter(|subcommand| !subcommand.is_hide_set());
    let mut unlisted = Vec::from_iter(shown.map(Command::get_name));
    unlisted.retain(|name| !listed.split(' ').any(|listed_name| listed_name == *name));

    for group in GROUPS {
        let _ = write!(template, "\n{header}{}:{header:#}\n", group.title);
        for name in group.explained.split(' ') {
            let about = about(&command, name);
            let _ = writeln!(template, "  {literal}{name:13}{literal:#} {about}");
        }

        let mut named = Vec::from_iter(group.named.split(' '));
        if group.title == RESOURCES {
            named.extend(&unlisted);
        }
        let named = named.join(", ");
        let _ = writeln!(template, "  also: {literal}{named}{literal:#}");
    }

    let _ = write!(template, "\n{FIRST_STEPS}");
    command.help_template(StyledStr::from(template))
}

/// Hides the superseded commands from the help.
pub(super) fn without_superseded(mut command: Command) -> Command {
    for (parent, name) in SUPERSEDED {
        command = command.mut_subcommand(parent, |parent| {
            parent.mut_subcommand(name, |older| older.hide(true))
        });
    }
    command
}

fn about(command: &Command, name: &str) -> String {
    let subcommand = command.find_subcommand(name);
    let about = subcommand.and_then(Command::get_about);
    about.map(ToString::to_string).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::super::{Cli, definition};

    /// The lines and columns of a typical terminal.
    const SCREEN: (usize, usize) = (42, 80);

    #[test]
    fn the_help_fits_a_screen_and_names_every_command_once() {
        let help = definition().render_help().to_string();
        let (lines, columns) = SCREEN;
        assert!(
            help.lines().count() <= lines,
            "{} lines\n{help}",
            help.lines().count()
        );
        for line in help.lines() {
            assert!(line.chars().count() <= columns, "{line}");
        }
        let listed = help.lines().filter_map(|line| line.strip_prefix("  "));
        let listed = listed.flat_map(|line| match line.strip_prefix("also: ") {
            Some(names) => names.split(", ").collect(),
            None => Vec::from_iter(line.split(' ').next()),
        });
        let listed: Vec<&str> = listed.collect();
        let command = Cli::command();
        for name in command.get_subcommands().filter(|it| !it.is_hide_set()) {
            let named = listed.iter().filter(|it| **it == name.get_name()).count();
            assert_eq!(named, 1, "{}\n{help}", name.get_name());
        }
    }

    #[test]
    fn the_help_begins_with_the_commands_of_a_project_file() {
        let help = definition().render_help().to_string();
        let commands = help.lines().filter_map(|line| line.strip_prefix("  "));
        let names = commands.filter_map(|line| line.split(' ').next());
        let expected = "serve test plan apply changes rollback redo";
        assert_eq!(Vec::from_iter(names.take(7)).join(" "), expected);
    }

    #[test]
    fn every_argument_of_every_command_has_a_help_text() {
        let mut left = vec![Cli::command()];
        while let Some(command) = left.pop() {
            for argument in command.get_arguments() {
                assert!(
                    argument.get_help().is_some(),
                    "{} {argument}",
                    command.get_name()
                );
            }
            left.extend(command.get_subcommands().cloned());
        }
    }
}
