//! Creates and builds plugin projects on the author's machine.
//!
//! Nothing here contacts a broker. May use only `output` and `failure`.

mod cargo;
mod go;
pub(crate) mod new;
pub(crate) mod project;
mod sdk;
mod template;
mod tool;
