//! Schedules of the catalog. When they are due is not the catalog's to know.

use millrace_model::config::schedule::ScheduleConfig;
use millrace_model::config::subscription::DestinationRef;
use millrace_model::{Catalog, Refusal};

use super::Changing;
use super::named::Plain;

impl Plain for ScheduleConfig {
    fn check(&self, catalog: &Catalog) -> Result<(), Refusal> {
        super::check_exists(catalog, self.to.as_ref())
    }
}

impl Changing<'_> {
    /// The schedule that publishes to a queue or topic, in words, if there is one.
    pub(super) fn schedule_to(&self, to: DestinationRef<'_>) -> Option<String> {
        let mut schedules = self.catalog.schedules.values();
        let user = schedules.find(|schedule| schedule.settings.config.to.as_ref() == to);
        user.map(|schedule| format!("schedule {:?}", schedule.name))
    }
}
