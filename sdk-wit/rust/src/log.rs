//! The plugin's log. The broker labels each line with the plugin, version, topic and subscription,
//! and limits the number and length of lines.

pub use crate::bindings::filter::millrace::plugin::log::Level;

/// Writes one line. Under `cargo test` it goes to standard error.
pub fn write(level: Level, message: &str) {
    #[cfg(target_family = "wasm")]
    crate::bindings::filter::millrace::plugin::log::write(level, message);
    #[cfg(not(target_family = "wasm"))]
    eprintln!("{level:?} {message}");
}

/// Logs diagnostic detail at [`Level::Debug`].
pub fn debug(message: &str) {
    write(Level::Debug, message);
}

/// Logs normal activity at [`Level::Info`].
pub fn info(message: &str) {
    write(Level::Info, message);
}

/// Logs a possible problem at [`Level::Warn`].
pub fn warn(message: &str) {
    write(Level::Warn, message);
}

/// Logs a failure at [`Level::Error`].
pub fn error(message: &str) {
    write(Level::Error, message);
}
