//! A filter or transform at admission may be there to redact events, so nothing that it says about
//! an original may reach a log or an error.

use millrace_model::PluginVersion;
use millrace_model::config::plugin::World;

use super::Binding;
use crate::observe::owner::Owner;
use crate::runtime::failure::Failure;

/// Whether a plugin's text is withheld. The world `admission` writes its messages for publishers.
pub(super) fn applies(version: &PluginVersion, owner: Option<&Owner>) -> bool {
    version.description.world != World::Admission
        && owner.is_some_and(|owner| owner.subscription == Owner::ADMISSION)
}

impl Binding {
    /// Replaces the message of a failure, unless it stands in the plugin's configuration.
    pub(crate) fn withhold(&self, failure: &mut Failure) {
        if self.log.withholds && !self.config.contains(&failure.detail) {
            "its message could quote the event; see it with `millrace plugin try`"
                .clone_into(&mut failure.detail);
        }
    }
}
