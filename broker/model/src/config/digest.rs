//! A short digest of the configuration of a plugin version.

use crate::base::digest::Digester;
use crate::config::subscription::PluginBinding;

/// Eight hex digits that distinguish two configurations or sets of pins of the same plugins, in
/// explanations and in the deployment history. `None` if there is no plugin.
#[must_use]
pub fn of<'p>(plugins: impl IntoIterator<Item = &'p PluginBinding>) -> Option<String> {
    let mut digester = None::<Digester>;
    for plugin in plugins {
        let settings = plugin.settings_text();
        digester
            .get_or_insert_default()
            .row(&[], settings.as_bytes());
    }
    digester.map(|digester| digester.finish().to_string()[..8].to_owned())
}
