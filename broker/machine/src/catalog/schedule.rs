//! Validates schedules. The service runs them.

use millrace_model::config::schedule::ScheduleConfig;
use millrace_model::config::subscription::DestinationRef;
use millrace_model::{Catalog, Refusal};

use super::CatalogEdit;
use super::named::NamedRules;

impl NamedRules for ScheduleConfig {
    fn check(&self, catalog: &Catalog) -> Result<(), Refusal> {
        super::check_exists(catalog, self.to.as_ref())
    }
}

impl CatalogEdit<'_> {
    /// Names a schedule that publishes to `to`, for an error message.
    pub(super) fn schedule_to(&self, to: DestinationRef<'_>) -> Option<String> {
        let mut schedules = self.catalog.schedules.values();
        let schedule = schedules.find(|schedule| schedule.settings.config.to.as_ref() == to)?;
        Some(format!("schedule {:?}", schedule.name))
    }
}
