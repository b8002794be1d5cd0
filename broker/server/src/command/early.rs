//! Options of the client commands that are typed before the command, as in
//! `millrace --server URL queue list`.

use std::ffi::OsString;

use clap::Command;

use super::mistakes::path;

/// The options that every client command has, each with a value.
const OPTIONS: [&str; 3] = ["--server", "--profile", "--output"];

/// Moves these options after the command, where clap expects them. They are not global options of
/// `millrace`, because `serve` would inherit them.
pub(super) fn move_after_command(root: &Command, words: &[OsString]) -> Vec<OsString> {
    let end = end_of_options(words);
    if end <= 1 {
        return words.to_vec();
    }

    let program = &words[..1];
    let options = &words[1..end];
    let rest = &words[end..];

    // `path` skips its first word, and its result begins with the root.
    let commands = path(root, &words[end - 1..]).len() - 1;
    let (command, arguments) = rest.split_at(commands.max(1).min(rest.len()));
    [program, command, options, arguments].concat()
}

/// The index of the first word after the leading options.
fn end_of_options(words: &[OsString]) -> usize {
    let mut end = 1;
    while let Some(word) = words.get(end).and_then(|word| word.to_str()) {
        let (name, value) = word.split_once('=').unzip();
        if !OPTIONS.contains(&name.unwrap_or(word)) {
            break;
        }
        end += if value.is_some() { 1 } else { 2 };
    }
    end.min(words.len())
}

#[cfg(test)]
mod tests {
    use super::super::definition;
    use super::*;

    #[test]
    fn options_before_the_command_go_behind_it() {
        for (typed, read) in [
            (
                "millrace --server u queue create q",
                "millrace queue create --server u q",
            ),
            (
                "millrace --output=json --server u send q x",
                "millrace send --output=json --server u q x",
            ),
            ("millrace --server u lst q", "millrace lst --server u q"),
            ("millrace --server u", "millrace --server u"),
            ("millrace --server", "millrace --server"),
            (
                "millrace queue --server u list",
                "millrace queue --server u list",
            ),
        ] {
            let words: Vec<_> = typed.split(' ').map(OsString::from).collect();
            let words = move_after_command(&definition(), &words);
            assert_eq!(words.join(" ".as_ref()), read, "{typed}");
        }
    }
}
