//! The tables of our documents, read so that tests can compare them with what the broker does.

/// A table of a document.
pub(crate) struct Table {
    pub(crate) header: Vec<String>,
    pub(crate) rows: Vec<Vec<String>>,
}

/// All tables of a document. No cell holds a `|`.
pub(crate) fn tables(text: &str) -> Vec<Table> {
    let mut found: Vec<Table> = Vec::new();
    let mut is_open = false;
    for line in text.lines() {
        let Some(row) = row(line) else {
            is_open = false;
            continue;
        };
        match found.last_mut().filter(|_| is_open) {
            Some(table) if row.iter().all(|cell| cell.starts_with("---")) => {
                assert!(table.rows.is_empty(), "{line}: a second ruler");
            }
            Some(table) => {
                assert_eq!(row.len(), table.header.len(), "cells of {line}");
                table.rows.push(row);
            }
            None => found.push(Table {
                header: row,
                rows: Vec::new(),
            }),
        }
        is_open = true;
    }
    found
}

fn row(line: &str) -> Option<Vec<String>> {
    let inner = line.strip_prefix('|')?.strip_suffix('|')?;
    Some(
        inner
            .split('|')
            .map(|cell| cell.trim().to_owned())
            .collect(),
    )
}

/// What stands between backticks.
pub(crate) fn quoted(cell: &str) -> Vec<String> {
    let parts = cell.split('`');
    parts.skip(1).step_by(2).map(str::to_owned).collect()
}
