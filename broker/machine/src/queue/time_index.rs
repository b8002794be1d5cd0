//! Entries of a queue by a time: the next few thousand in memory, all of them in rows.

use std::collections::BTreeSet;

use millrace_model::Timestamp;

/// Most entries of a list in memory. The next ones are read from their rows when these have passed.
pub(crate) const ENDS_MAX: usize = 4_096;

/// A time, and the sequence of the entry that it belongs to.
pub(crate) type End = (Timestamp, u64);

/// The entries whose times come first.
///
/// Invariants: `near` has every entry of the list before `beyond`, all of them without it, and no
/// other; at most [`ENDS_MAX`].
#[derive(Debug, Default)]
pub(crate) struct Ends {
    near: BTreeSet<End>,
    /// Entries from here on are in rows alone.
    beyond: Option<End>,
}

impl Ends {
    /// A list of which nothing was read yet.
    pub(crate) fn of_rows() -> Self {
        Self {
            near: BTreeSet::new(),
            beyond: Some((Timestamp(0), 0)),
        }
    }

    /// Adds an entry. Its row is the caller's to write.
    pub(crate) fn insert(&mut self, end: End) {
        if self.is_near(end) {
            let is_new = self.near.insert(end);
            assert!(is_new, "{end:?} is listed once");
        }
        if self.near.len() > ENDS_MAX {
            self.beyond = self.near.pop_last();
        }
    }

    /// Removes an entry that is in the list. Its row is the caller's to remove.
    pub(crate) fn remove(&mut self, end: End) {
        let was_near = self.near.remove(&end);
        assert_eq!(
            was_near,
            self.is_near(end),
            "{end:?} is listed, or in rows alone"
        );
    }

    fn is_near(&self, end: End) -> bool {
        self.beyond.is_none_or(|beyond| end < beyond)
    }

    /// The first entry, if it is in memory.
    pub(crate) fn first(&self) -> Option<End> {
        self.near.first().copied()
    }

    /// No entry comes before this time; `None` when there is no entry.
    pub(crate) fn next_at(&self) -> Option<Timestamp> {
        let (at, _) = self.first().or(self.beyond)?;
        Some(at)
    }

    /// Where the next entries are to be read, if none is left in memory.
    pub(crate) fn unread(&self) -> Option<End> {
        self.beyond.filter(|_| self.near.is_empty())
    }

    /// Takes in what was read: the rows from [`Ends::unread`] to before `beyond`, or to the end.
    pub(crate) fn read(&mut self, near: BTreeSet<End>, beyond: Option<End>) {
        assert!(self.near.is_empty(), "rows are read when nothing is left");
        (self.near, self.beyond) = (near, beyond);
    }

    /// Whether memory has what the rows have.
    pub(crate) fn agree(&self, rows: &BTreeSet<End>) -> bool {
        let near = rows.iter().filter(|end| self.is_near(**end));
        near.eq(&self.near) && (rows.is_empty() || !self.near.is_empty())
    }
}
