//! Tells apart the errors that share a released code.
//!
//! These errors cross nodes as plain text, in an encoding that older nodes must read. So the
//! phrases here are part of that encoding, and only this module looks for them.

/// Marks an `in_use` that ends when a subscription's earlier versions have finished.
pub const EARLIER_VERSIONS: &str = "its earlier versions";

/// Ends the `in_use` of a topic that only its own subscriptions hold.
pub const OR_CASCADE: &str = ", or use cascade=true";

/// Marks a `plugin_unavailable` that ends with the plugin's compilation.
pub const STILL_COMPILING: &str = "still being compiled";

/// Returns the stable `condition` of an error response, if it has one.
#[must_use]
pub fn of(code: &str, detail: &str) -> Option<&'static str> {
    match code {
        "in_use" if detail.contains(EARLIER_VERSIONS) => Some("earlier_versions"),
        "in_use" if detail.contains(OR_CASCADE) => Some("has_subscriptions"),
        "plugin_unavailable" if detail.contains(STILL_COMPILING) => Some("compiling"),
        _ => None,
    }
}
