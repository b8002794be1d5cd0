//! Formats the history of a queue.

use std::fmt::Write as _;

use millrace_model::messaging::exit::ExitPage;

pub(super) fn lines(page: &ExitPage) -> Vec<String> {
    let mut lines = Vec::new();
    for exit in &page.exits {
        let mut line = format!(
            "{} {} at {}, received {} times",
            exit.sequence,
            exit.outcome.as_str(),
            exit.position.at.0,
            exit.receive_count
        );
        if let Some((source, sequence)) = exit.links.from {
            write!(line, ", was q{source}/{sequence}").unwrap();
        }
        if let Some(target) = exit.links.to {
            write!(line, ", to q{target}").unwrap();
        }
        lines.push(line);
    }

    let purging = if page.is_purging { ", purging" } else { "" };
    lines.push(format!("complete since {}{purging}", page.complete_since.0));
    lines
}
