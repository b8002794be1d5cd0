//! Commands that are printed for the user to copy. They must reach the same broker and account as
//! the command that prints them.

/// The commands in the advice of a diagnosis that take connection flags.
const CLIENT_COMMANDS: [&str; 10] = [
    "alarm",
    "cluster",
    "doctor",
    "link",
    "parked",
    "plugin",
    "queue",
    "subscription",
    "top",
    "topic",
];

/// The connection flags of the running command, with their values.
#[derive(Clone, Debug, Default)]
pub(crate) struct Hints(pub(crate) Vec<(&'static str, String)>);

impl Hints {
    /// The shell command `millrace COMMAND FLAGS OPERANDS`.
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

    /// Adds the flags to each command in backticks.
    pub(crate) fn complete(&self, advice: &str) -> String {
        let parts = advice.split('`').map(|part| {
            let rest = part.strip_prefix("millrace ").unwrap_or_default();
            if !CLIENT_COMMANDS.contains(&rest.split(' ').next().unwrap_or_default()) {
                return part.to_owned();
            }
            let (head, operands) = part.split_at(part.find(" -- ").unwrap_or(part.len()));
            format!("{head}{}{operands}", self.flags_missing_in(head))
        });
        parts.collect::<Vec<_>>().join("`")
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

/// One word for a POSIX shell.
fn quoted(word: &str) -> String {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "_-.,:/@+".contains(it);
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
        let completed = "Run `millrace link update l --account 111111111111`.";
        assert_eq!(hints.complete("Run `millrace link update l`."), completed);
        assert_eq!(hints.complete(completed), completed);
    }
}
