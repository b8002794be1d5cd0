//! The commands in the manual's `console` blocks need other machines or services, so the tests of
//! the pages do not run them. They must still be valid command lines.

use std::ffi::OsString;
use std::fs;
use std::path::Path;

use super::{definition, read, without_variables};

#[test]
fn the_commands_in_console_blocks_are_valid() {
    let folders = fs::read_dir("../docs")
        .unwrap()
        .map(|it| it.unwrap().path());
    let folders = folders.filter(|it| it.is_dir());
    let files = folders.flat_map(|it| fs::read_dir(it).unwrap().map(|it| it.unwrap().path()));
    let pages = files.filter(|it| it.extension().is_some_and(|it| it == "md"));
    let command = without_variables(definition());
    let (mut count, mut invalid) = (0, Vec::new());
    for page in pages {
        for words in command_lines(&page) {
            count += 1;
            if let Err(error) = read(command.clone(), &words) {
                invalid.push(format!("{}: {words:?}\n{error}", page.display()));
            }
        }
    }
    assert!(count > 50, "only {count} commands were found");
    assert!(invalid.is_empty(), "{}", invalid.join("\n"));
}

/// The words from `millrace` to the next shell operator, for each command of a page.
fn command_lines(page: &Path) -> Vec<Vec<OsString>> {
    let text = fs::read_to_string(page).unwrap().replace("\\\n", " ");
    let blocks = text.split("\n```console\n").skip(1);
    let lines = blocks.flat_map(|it| it.split("```").next().unwrap().lines());
    let commands = lines.filter_map(|line| {
        let line = line.strip_prefix("$ ")?;
        let line = line.rsplit("/usr/bin/").next()?;
        let words = line.split_whitespace().skip_while(|it| it.contains('='));
        let words = words.take_while(|it| !it.starts_with(['#', '|', '>', '&']));
        // The parser opens JSON files, so replace their names with inline JSON.
        let words = words.map(|it| if it.ends_with(".json") { "[]" } else { it });
        let words = Vec::from_iter(words.map(|it| OsString::from(it.trim_matches(['\'', '"']))));
        (words.first()? == "millrace").then_some(words)
    });
    commands.collect()
}
