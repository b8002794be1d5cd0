//! Applies a topic's checks to the outputs of admission plugins in trials and backtests.

use std::fmt;
use std::sync::Arc;

use millrace_model::catalog::{Catalog, Topic};
use millrace_model::config::topic::SchemaMode;
use millrace_model::router::TopicRules;
use millrace_model::{BoxFuture, Event, Problem};

use crate::context::part::OwnedPart;
use crate::messaging::MessagingState;
use crate::schema::Schemas;
use crate::{Incoming, Messaging};

struct Rules {
    schemas: Schemas,
    messaging: OwnedPart<MessagingState>,
    catalog: Arc<Catalog>,
    topic: Arc<Topic>,
}

impl Messaging<'_> {
    /// Returns the checks that follow a topic's admission plugin.
    pub(crate) fn topic_rules(
        self,
        catalog: &Arc<Catalog>,
        topic: &Arc<Topic>,
    ) -> Arc<dyn TopicRules> {
        self.rules_with(&self.state.schemas, catalog, topic)
    }

    /// As [`Self::topic_rules`], with another cache of compiled schemas.
    pub(crate) fn rules_with(
        self,
        schemas: &Schemas,
        catalog: &Arc<Catalog>,
        topic: &Arc<Topic>,
    ) -> Arc<dyn TopicRules> {
        Arc::new(Rules {
            schemas: schemas.clone(),
            messaging: self.owned(),
            catalog: Arc::clone(catalog),
            topic: Arc::clone(topic),
        })
    }
}

impl TopicRules for Rules {
    /// An event passes if the schema cannot be checked now, since the plugin is not at fault.
    fn refusal(&self, event: Event) -> BoxFuture<'_, Option<Problem>> {
        Box::pin(async move {
            let messaging = self.messaging.part();
            let config = &self.topic.settings.config;
            let mut checked = Incoming::new(event).check_for_topic(config);
            if checked.is_ok() && config.schema_mode == SchemaMode::Reject {
                let schema = self.schemas.of(&self.catalog, &self.topic);
                let schema = schema.await.ok()??;
                let results = messaging.check_schemas(&self.topic, schema, vec![checked]);
                checked = results.await.ok()?.pop()?;
            }

            let refusal = checked.err()?.error.to_declined();
            let pointer = refusal.pointer.unwrap_or_default();
            Some(Problem::new(pointer, &refusal.code, refusal.detail))
        })
    }
}

impl fmt::Debug for Rules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Rules").field(&self.topic.name).finish()
    }
}
