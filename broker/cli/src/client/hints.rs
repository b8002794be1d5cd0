//! Commands that are printed for the user to copy. They must reach the same broker and account as
//! the command that prints them.

/// The connection flags of the running command, with their values.
#[derive(Clone, Debug, Default)]
pub(crate) struct Hints(pub(crate) Vec<(&'static str, String)>);

impl Hints {
    /// Formats the shell command `millrace COMMAND FLAGS OPERANDS`.
    pub(crate) fn command(&self, command: &str, operands: &[&str]) -> String {
        let mut line = format!("millrace {command}{}", self.flags_missing_in(command));
        if operands.iter().any(|operand| operand.starts_with('-')) {
            line.push_str(" --");
        }
        for operand in operands {
            line.push(' ');
            line.push_str(&quoted(operand));
        }
        line
    }

    /// As [`Self::command`], with `arguments` that can be options.
    pub(crate) fn command_with(&self, command: &str, arguments: &[String]) -> String {
        let words = arguments.iter().map(|word| format!(" {}", quoted(word)));
        self.command(command, &[]) + &String::from_iter(words)
    }

    /// Returns the hints for a command that someone else must run.
    pub(crate) fn without_credentials(&self) -> Self {
        let is_personal = |flag| ["--profile", "--cert", "--token-file"].contains(&flag);
        let flags = self.0.iter().filter(|(flag, _)| !is_personal(flag));
        Self(flags.cloned().collect())
    }

    /// Adds the flags to a command line from the broker.
    pub(crate) fn complete(&self, command: &str) -> String {
        let (head, operands) = command.split_at(command.find(" -- ").unwrap_or(command.len()));
        format!("{head}{}{operands}", self.flags_missing_in(head))
    }

    /// Adds the flags to the `commands` in `text`. Both come from a response. Brokers up to release
    /// 0.3.0 and users' alarm notes list no commands, so there the flags follow the text.
    pub(crate) fn complete_advice(&self, text: &str, commands: &[String]) -> String {
        let flags = self.flags_missing_in("");
        if commands.is_empty() && !flags.is_empty() && text.contains("millrace ") {
            return format!("{text} (Run `millrace` with `{}`.)", flags.trim_start());
        }
        commands.iter().fold(text.to_owned(), |text, command| {
            let completed = self.complete(command);
            text.replace(&format!("`{command}`"), &format!("`{completed}`"))
        })
    }

    fn flags_missing_in(&self, command: &str) -> String {
        let mut text = String::new();
        for (flag, value) in &self.0 {
            if !command.split(' ').any(|word| word == *flag) {
                let separator = if value.starts_with('-') { "=" } else { " " };
                text.extend([" ", flag, separator, &quoted(value)]);
            }
        }
        text
    }
}

/// Quotes `word` for a POSIX shell, if necessary.
fn quoted(word: &str) -> String {
    let is_plain =
        |character: char| character.is_ascii_alphanumeric() || "_-.,:/@+".contains(character);
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_on_a_link_stays_in_its_account() {
        let hints = Hints(vec![("--account", "111111111111".to_owned())]);
        let completed = "millrace link update l --account 111111111111";
        assert_eq!(hints.complete("millrace link update l"), completed);
        assert_eq!(hints.complete(completed), completed);
    }

    #[test]
    fn advice_without_a_list_of_commands_names_the_flags() {
        let hints = Hints(vec![("--profile", "p".to_owned())]);
        assert_eq!(
            hints.complete_advice("Run `millrace top`.", &[]),
            "Run `millrace top`. (Run `millrace` with `--profile p`.)"
        );
        assert_eq!(hints.complete_advice("Wait.", &[]), "Wait.");
    }

    #[test]
    fn only_the_listed_commands_get_flags() {
        let hints = Hints(vec![("--profile", "p".to_owned())]);
        let text = "Run `millrace queue peek -- -q` or `millrace top`.";
        assert_eq!(
            hints.complete_advice(text, &["millrace queue peek -- -q".to_owned()]),
            "Run `millrace queue peek --profile p -- -q` or `millrace top`."
        );
    }
}
