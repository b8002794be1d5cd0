//! Advice for operators: a text, and the `millrace` commands that it recommends.
//!
//! Responses list the commands beside the text, so that the CLI can add its connection flags
//! without parsing the text.

use std::fmt;

use super::account::Account;

/// A text that says what to do, with the commands that occur in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Advice {
    /// The text, with each command in backticks.
    pub text: String,
    /// The command lines, in the order of the text.
    pub commands: Vec<String>,
}

impl Advice {
    /// Replaces each `{}` in `template` by the next of `commands`, in backticks.
    #[must_use]
    pub fn new(template: &str, commands: impl IntoIterator<Item = CliCommand>) -> Self {
        let commands = Vec::from_iter(commands.into_iter().map(|command| command.to_string()));
        let text = commands.iter().fold(template.to_owned(), |text, command| {
            text.replacen("{}", &format!("`{command}`"), 1)
        });
        Self { text, commands }
    }

    /// Appends more text.
    #[must_use]
    pub fn followed_by(mut self, text: &str) -> Self {
        self.text.push_str(text);
        self
    }
}

impl From<String> for Advice {
    fn from(text: String) -> Self {
        let commands = Vec::new();
        Self { text, commands }
    }
}

impl From<&str> for Advice {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

/// A `millrace` command line that runs as printed. Its parts appear in the order in which they are
/// added, except that operands behind `--` come last.
#[derive(Clone, Debug)]
pub struct CliCommand {
    line: String,
    /// The operands that follow `--`, each after a space.
    separated: String,
}

impl CliCommand {
    /// Starts a command such as `queue peek`. `words` are not quoted.
    #[must_use]
    pub fn new(words: &str) -> Self {
        Self {
            line: format!("millrace {words}"),
            separated: String::new(),
        }
    }

    /// Adds options such as `--from 7`, which are not quoted.
    #[must_use]
    pub fn options(mut self, options: &str) -> Self {
        self.line.extend([" ", options]);
        self
    }

    /// Adds `--account`, unless `account` is the default one.
    #[must_use]
    pub fn account(self, account: Account) -> Self {
        if account.is_default() {
            return self;
        }
        self.options(&format!("--account {account}"))
    }

    /// Adds the operands, behind `--` if one of them could be taken for an option.
    #[must_use]
    pub fn operands(mut self, operands: &[&str]) -> Self {
        if operands.iter().any(|operand| operand.starts_with('-')) {
            return self.separated_operands(operands);
        }
        push_quoted(&mut self.line, operands);
        self
    }

    /// Adds the operands behind `--`.
    #[must_use]
    pub fn separated_operands(mut self, operands: &[&str]) -> Self {
        push_quoted(&mut self.separated, operands);
        self
    }
}

impl fmt::Display for CliCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if self.separated.is_empty() { "" } else { " --" };
        write!(f, "{}{separator}{}", self.line, self.separated)
    }
}

/// Appends each word after a space, in quotes if a POSIX shell needs them.
fn push_quoted(line: &mut String, words: &[&str]) {
    let is_plain =
        |character: char| character.is_ascii_alphanumeric() || "_-.,:/@+".contains(character);
    for word in words {
        if word.chars().all(is_plain) {
            line.extend([" ", word]);
        } else {
            line.extend([" '", &word.replace('\'', r"'\''"), "'"]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_runs_as_printed() {
        let account = "111111111111".parse().expect("twelve digits");
        let update = |name| {
            CliCommand::new("link update")
                .operands(&[name])
                .account(account)
        };
        for (name, arguments) in [
            ("l", "l --account 111111111111"),
            ("-l", "--account 111111111111 -- -l"),
            ("a b", "'a b' --account 111111111111"),
        ] {
            assert_eq!(
                update(name).to_string(),
                format!("millrace link update {arguments}")
            );
        }
    }

    #[test]
    fn advice_lists_the_commands_of_its_text() {
        let top = CliCommand::new("top").account(Account::DEFAULT);
        let advice = Advice::new("Run {}, then {}.", [top, CliCommand::new("doctor")]);
        assert_eq!(advice.text, "Run `millrace top`, then `millrace doctor`.");
        assert_eq!(advice.commands, ["millrace top", "millrace doctor"]);
    }
}
