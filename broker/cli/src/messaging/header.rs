//! Collects the headers of a request that carries events, from options and defaults.

use crate::failure::Usage;

/// Headers with unique names. With a duplicate, it would be undefined which value counts.
#[derive(Debug, Default)]
pub(crate) struct Headers(Vec<(String, String)>);

impl Headers {
    /// Adds a header that the user has set with `option`.
    ///
    /// # Errors
    /// [`Usage`] when the header is already set.
    pub(crate) fn insert(&mut self, option: &str, name: &str, value: String) -> Result<(), Usage> {
        let name = name.to_ascii_lowercase();
        if self.get(&name).is_some() {
            let sentence = format!("{option}: the header `{name}` is given twice");
            return Err(Usage::new(sentence));
        }
        self.0.push((name, value));
        Ok(())
    }

    /// Adds a default for a header, unless it is already set.
    pub(crate) fn insert_default(&mut self, name: &str, value: impl FnOnce() -> String) {
        debug_assert!(!name.contains(|c: char| c.is_ascii_uppercase()), "{name}");
        if self.get(name).is_none() {
            self.0.push((name.to_owned(), value()));
        }
    }

    /// Returns the value of a header, by its name in lower case.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        let mut headers = self.0.iter();
        let found = headers.find(|(known, _)| known == name);
        found.map(|(_, value)| value.as_str())
    }

    /// Returns the name and value of each header.
    pub(crate) fn pairs(&self) -> Vec<(&str, &str)> {
        let pairs = self.0.iter();
        pairs
            .map(|(name, value)| (name.as_str(), value.as_str()))
            .collect()
    }
}
