//! Shows the changed lines of a long value, with a few lines around them.

use std::time::{Duration, Instant};

use similar::{Algorithm, ChangeTag};

use crate::output::count;

const CONTEXT_LINES: usize = 3;

/// After this time the search settles for a difference that is correct, but not the shortest.
const SEARCH_MAX: Duration = Duration::from_millis(500);

/// Returns the indented lines of the difference, each with its sign.
pub(super) fn lines(before: &[String], after: &[String]) -> Vec<String> {
    let deadline = Some(Instant::now() + SEARCH_MAX);
    let edits = similar::capture_diff_slices_deadline(Algorithm::Myers, before, after, deadline);

    let mut lines = Vec::new();
    let mut next_old_line = 0;
    for edit in similar::group_diff_ops(edits, CONTEXT_LINES).concat() {
        for change in edit.iter_changes(before, after) {
            if let Some(index) = change.old_index() {
                lines.extend(omission(index.saturating_sub(next_old_line)));
                next_old_line = index + 1;
            }

            let sign = match change.tag() {
                ChangeTag::Equal => ' ',
                ChangeTag::Delete => '-',
                ChangeTag::Insert => '+',
            };
            lines.push(format!("  {sign} {}", change.value()));
        }
    }
    lines.extend(omission(before.len() - next_old_line));
    lines
}

/// The mark stands in the column of the signs, where no line of a value can.
fn omission(lines: usize) -> Option<String> {
    (lines > 0).then(|| format!("  … {}", count(lines as u64, "unchanged line")))
}
