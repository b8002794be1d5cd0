//! The headers of a request that carries events: what the user gives, and what the command line
//! fills in.

use crate::failure::Usage;

/// Headers by name, each at most once: a second `content-type`, say, would leave it to chance which
/// one counts.
#[derive(Debug, Default)]
pub(crate) struct Headers(Vec<(String, String)>);

impl Headers {
    /// Takes a header that the user asked for, by the option `option`.
    ///
    /// # Errors
    /// [`Usage`] when the user asked for the same header before.
    pub(crate) fn give(&mut self, option: &str, name: &str, value: String) -> Result<(), Usage> {
        let name = name.to_ascii_lowercase();
        if self.get(&name).is_some() {
            let sentence = format!("{option}: the header `{name}` is given twice");
            return Err(Usage::new(sentence));
        }
        self.0.push((name, value));
        Ok(())
    }

    /// Fills in a header that the user did not ask for.
    pub(crate) fn fill_in(&mut self, name: &str, value: impl FnOnce() -> String) {
        debug_assert!(!name.contains(|c: char| c.is_ascii_uppercase()), "{name}");
        if self.get(name).is_none() {
            self.0.push((name.to_owned(), value()));
        }
    }

    /// The value of a header, by its name in lower case.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        let mut headers = self.0.iter();
        let found = headers.find(|(known, _)| known == name);
        found.map(|(_, value)| value.as_str())
    }

    /// All headers: name and value.
    pub(crate) fn pairs(&self) -> Vec<(&str, &str)> {
        let pairs = self.0.iter();
        pairs
            .map(|(name, value)| (name.as_str(), value.as_str()))
            .collect()
    }
}
