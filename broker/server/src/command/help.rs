//! `millrace --help`: the commands in groups, on one screen.

use std::fmt::Write as _;

use clap::Command;
use clap::builder::StyledStr;

/// The commands in the order in which a newcomer needs them: the title of a group, the commands
/// that are explained, and the rarer ones, which are only named. The first group also names every
/// command that is not listed here, such as that of a new resource.
const GROUPS: [(&str, &str, &str); 4] = [
    (
        "Run and configure a broker",
        "serve plan apply test queue topic subscription plugin cluster",
        "changes promote rollback redo lookup",
    ),
    (
        "Events",
        "publish send receive ack find explain parked",
        "nack reject extend release schedule",
    ),
    (
        "Access",
        "login user key policy account",
        "logout whoami team collaborator audit cert",
    ),
    (
        "Tools",
        "top doctor config backup",
        "alarm bench restore import check error console completions",
    ),
];

/// What a newcomer types first.
const FIRST_STEPS: &str = "\
Start with `millrace serve`; then, in another terminal:
  millrace queue create q && millrace send q hello && millrace receive q --ack
";

/// The same command with a help text that shows its subcommands in groups, which clap cannot do by
/// itself.
pub(super) fn grouped(command: Command) -> Command {
    let styles = command.get_styles().clone();
    let header = *styles.get_header();
    let literal = *styles.get_literal();
    let mut template = "{about-with-newline}{usage-heading} {usage}; for details, run \
                        `millrace help COMMAND`\n"
        .to_owned();

    let listed = GROUPS
        .map(|(_, explained, named)| format!("{explained} {named}"))
        .join(" ");
    let shown = command
        .get_subcommands()
        .filter(|subcommand| !subcommand.is_hide_set());
    let mut unlisted = Vec::from_iter(shown.map(Command::get_name));
    unlisted.retain(|name| !listed.split(' ').any(|listed_name| listed_name == *name));

    for (group, explained, named) in GROUPS {
        let _ = write!(template, "\n{header}{group}:{header:#}\n");
        for name in explained.split(' ') {
            let about = about(&command, name);
            let _ = writeln!(template, "  {literal}{name:13}{literal:#} {about}");
        }
        // The first group takes all unlisted commands.
        let named = named
            .split_whitespace()
            .chain(std::mem::take(&mut unlisted));
        let named = Vec::from_iter(named).join(", ");
        let _ = writeln!(template, "  also: {literal}{named}{literal:#}");
    }

    let _ = write!(template, "\n{FIRST_STEPS}");
    command.help_template(StyledStr::from(template))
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

    /// A terminal of the usual size shows that much.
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
