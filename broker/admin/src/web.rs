//! Pages for browsers: the front page, the console and the documentation.

pub(crate) mod bundle;
pub(crate) mod console;
pub(crate) mod docs;
pub(crate) mod front;
