//! The checks of a topic on incoming events: its admission plugin, its size limit and its schema.

use std::sync::Arc;
use std::time::{Duration, Instant};

use millrace_model::catalog::{Catalog, Topic, TopicRoute};
use millrace_model::config::link::Path;
use millrace_model::config::topic::SchemaMode;
use millrace_model::messaging::feed;
use millrace_model::{Event, PlanRequest, Problem, problem};

use super::CheckedEvents;
use crate::messaging::event::{CheckedEvent, missing_key, too_large};
use crate::schema::{self, Budget, Schema};
use crate::{Incoming, Messaging, Refused, ServiceError};

/// How long a request's checks run before they yield their slot in the lane. If the client has
/// disconnected, they end there.
const TURN: Duration = Duration::from_millis(20);

impl Messaging<'_> {
    /// Runs the topic's admission plugin and then checks the topic's rules, so that the rules hold
    /// for the events as they are stored.
    pub(crate) async fn admit_events(
        self,
        catalog: &Arc<Catalog>,
        route: &Arc<TopicRoute>,
        events: Vec<Result<Incoming, Refused>>,
    ) -> Result<Vec<Result<CheckedEvent, Refused>>, ServiceError> {
        self.admit_attempt(self.plan_request(catalog, route, Arc::default()), events)
            .await
    }

    /// As [`Self::admit_events`], at the topic and on the side of `request`, which has no events
    /// yet.
    pub(super) async fn admit_attempt(
        self,
        request: PlanRequest,
        mut events: Vec<Result<Incoming, Refused>>,
    ) -> Result<Vec<Result<CheckedEvent, Refused>>, ServiceError> {
        let catalog = Arc::clone(&request.catalog);
        let topic = request.route.topic.on_side(request.side.other_side_of);
        let config = &topic.settings.config;
        if config.has_admission() {
            self.run_admission(request, &topic, &mut events).await?;
        }

        let checked = events
            .into_iter()
            .map(|event| event?.check_for_topic(config));
        let checked = checked.collect();
        match self.state.schemas.of(&catalog, &topic).await? {
            Some(schema) => self.check_schemas(&topic, schema, checked).await,
            None => Ok(checked),
        }
    }

    /// Lets the admission plugin of a topic change or refuse events.
    async fn run_admission(
        self,
        mut request: PlanRequest,
        topic: &Arc<Topic>,
        events: &mut [Result<Incoming, Refused>],
    ) -> Result<(), ServiceError> {
        request.events = events
            .iter()
            .flatten()
            .map(|incoming| incoming.event.clone())
            .collect();
        let count = request.events.len();
        let on_trial = topic.settings.config.admission_canary.is_some();
        let rules = on_trial.then(|| self.topic_rules(&request.catalog, topic));
        let results = self.context.router().admit(request, rules).await?;
        if results.len() != count {
            return Err(ServiceError::bug(
                "the number of admission results differs from the number of events",
            ));
        }

        let mut results = results.into_iter();
        for slot in events {
            let Ok(incoming) = slot else { continue };
            match results
                .next()
                .expect("the number of results was checked above")
            {
                Ok(None) => {}
                Ok(Some(mut changed)) => {
                    // Without its path, an event of a link could be sent back to its source.
                    let path = Path::of(&incoming.event);
                    if !path.is_empty() {
                        path.write(&mut changed);
                    }
                    if topic.is_fed {
                        feed::keep_link(&incoming.event, &mut changed);
                    }
                    *slot = Ok(Incoming::new(changed));
                }
                Err(rejection) => {
                    let id = Some(std::mem::take(&mut incoming.event.id));
                    let error = rejection.into();
                    *slot = Err(Refused { id, error });
                }
            }
        }
        Ok(())
    }

    /// Checks the data of events: inline if that is quick, else on a blocking thread.
    pub(crate) async fn check_schemas(
        self,
        topic: &Arc<Topic>,
        schema: Arc<Schema>,
        mut events: Vec<Result<CheckedEvent, Refused>>,
    ) -> Result<Vec<Result<CheckedEvent, Refused>>, ServiceError> {
        let data_bytes = |checked: &CheckedEvent| checked.event.data.bytes().len();
        let bytes: usize = events.iter().flatten().map(data_bytes).sum();
        if schema.is_quick(bytes) {
            let mut budget = Budget::new(bytes);
            for slot in &mut events {
                self.check_schema(topic, &schema, slot, &mut budget);
            }
            return Ok(events);
        }

        let messaging = self.owned();
        let owned_topic = Arc::clone(topic);
        let check = move |mut slot, budget: &mut Budget| {
            messaging
                .part()
                .check_schema(&owned_topic, &schema, &mut slot, budget);
            slot
        };
        self.in_turns(topic, events, bytes, check).await
    }

    /// Runs `check` on each item in the lane of the topic's account. The items have `bytes`
    /// of data together.
    async fn in_turns<T: Send + 'static, R: Send + 'static>(
        self,
        topic: &Topic,
        items: Vec<T>,
        bytes: usize,
        mut check: impl Fn(T, &mut Budget) -> R + Send + 'static,
    ) -> Result<Vec<R>, ServiceError> {
        let account = schema::owner(topic, self.context.account());
        let mut results = Vec::with_capacity(items.len());
        let mut items = items.into_iter();
        let mut budget = Budget::new(bytes);

        while items.len() > 0 {
            // A turn runs on another thread, so it takes the loop's state and hands it back.
            let turn = move || {
                let began = Instant::now();
                for item in &mut items {
                    results.push(check(item, &mut budget));
                    if began.elapsed() >= TURN {
                        break;
                    }
                }
                (items, budget, check, results)
            };
            (items, budget, check, results) = schema::in_lane(account, turn).await?;
        }
        Ok(results)
    }

    /// Refuses an event whose data breaks the topic's schema.
    fn check_schema(
        self,
        topic: &Topic,
        schema: &Schema,
        slot: &mut Result<CheckedEvent, Refused>,
        budget: &mut Budget,
    ) {
        let Ok(checked) = slot else { return };
        if let Some(error) = self.schema_violation(topic, schema, &checked.event, budget) {
            let id = Some(std::mem::take(&mut checked.event.id));
            *slot = Err(Refused { id, error });
        }
    }

    /// Returns the error if an event violates the topic's schema. If the topic only warns, counts
    /// and logs the violation instead.
    fn schema_violation(
        self,
        topic: &Topic,
        schema: &Schema,
        event: &Event,
        budget: &mut Budget,
    ) -> Option<ServiceError> {
        let problems = schema.data_problems(event, budget);
        let Problem {
            pointer, detail, ..
        } = problems.first()?;
        if topic.settings.config.schema_mode == SchemaMode::Warn {
            let topic = &topic.name;
            let event = problem::excerpt(event.id.as_str());
            tracing::warn!(%topic, event, pointer, detail, "data violates the schema");
            self.state.metrics.warned.inc();
            return None;
        }
        Some(ServiceError::Problems(problems))
    }

    /// Checks events again after their topic has changed. Returns the refusal of each, if any.
    pub(super) async fn recheck(
        self,
        catalog: &Catalog,
        topic: &Arc<Topic>,
        passed: &CheckedEvents,
    ) -> Result<Vec<Option<ServiceError>>, ServiceError> {
        let schema = self.state.schemas.of(catalog, topic).await?;
        let bytes_max = topic.settings.config.event_bytes_max();
        let key_required = topic.settings.config.key_required;

        // The check runs on another thread, and so must own what it uses.
        let messaging = self.owned();
        let owned_topic = Arc::clone(topic);
        let events = Arc::clone(&passed.events);
        let sizes = Arc::clone(&passed.bytes);
        let check = move |index: usize, budget: &mut Budget| {
            let event = &events[index];
            if sizes[index] > bytes_max {
                return Some(too_large(sizes[index], bytes_max));
            }
            if key_required && event.partition_key().is_none() {
                return Some(missing_key());
            }
            messaging
                .part()
                .schema_violation(&owned_topic, schema.as_ref()?, event, budget)
        };

        let indexes = (0..passed.events.len()).collect();
        let total_bytes = passed.bytes.iter().sum();
        self.in_turns(topic, indexes, total_bytes, check).await
    }
}
