//! Builders of [`Wishes`].

use crate::Wishes;

impl Default for Wishes {
    /// Requests neither attributes nor the body.
    fn default() -> Self {
        Self {
            attributes: Vec::new(),
            body: false,
        }
    }
}

impl Wishes {
    /// Requests these attributes, without the body. A repeated name keeps its first position.
    pub fn attributes<N: Into<String>>(names: impl IntoIterator<Item = N>) -> Self {
        let mut attributes: Vec<String> = Vec::new();
        for name in names {
            let name = name.into();
            if !attributes.contains(&name) {
                attributes.push(name);
            }
        }
        Self {
            attributes,
            body: false,
        }
    }

    /// Requests only the body.
    #[must_use]
    pub fn body() -> Self {
        Self {
            attributes: Vec::new(),
            body: true,
        }
    }

    /// Adds the attributes that [`Event::timer`](crate::Event::timer) reads.
    #[must_use]
    pub fn with_timers(self) -> Self {
        let names = self.attributes.iter().map(String::as_str);
        Self::attributes(names.chain(["type", "subject"])).with_body(self.body)
    }

    /// Sets whether the body is requested.
    #[must_use]
    pub fn with_body(mut self, wanted: bool) -> Self {
        self.body = wanted;
        self
    }
}
