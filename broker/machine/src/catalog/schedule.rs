//! Schedules of the catalog. When they are due is not the catalog's to know.

use millrace_model::schedule::ScheduleConfig;
use millrace_model::subscription::DestinationRef;
use millrace_model::{Catalog, Refusal};

use super::Changing;
use super::named::Plain;

impl Plain for ScheduleConfig {
    fn check(&self, catalog: &Catalog) -> Result<(), Refusal> {
        match self.to.as_ref() {
            DestinationRef::Queue(name) if !catalog.queues.contains_key(name) => {
                Err(Refusal::QueueNotFound(name.into()))
            }
            DestinationRef::Topic(name) if !catalog.topics.contains_key(name) => {
                Err(Refusal::TopicNotFound(name.to_string()))
            }
            _ => Ok(()),
        }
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
