//! The authenticated caller of a request, and the service operations that the protocols share.

use std::sync::Arc;

use millrace_gateway::AdapterRequest;
use millrace_model::auth::access::{Action, Resource};
use millrace_model::catalog::{Queue, Subscription, Topic};
use millrace_model::{Name, SubscriptionConfig, Timestamp};
use millrace_service::{
    Auth, CatalogApi, Context, Incoming, Messaging, NamedResource, Options, Permit, Principal,
    PrincipalId, Published, Refused, Service, ServiceError, Span,
};

use crate::precondition::{absent, unchanged};
use crate::settings::Settings;

/// Selects a whole list, without paging.
pub(crate) const ALL: Span<'_> = Span {
    prefix: "",
    after: "",
    limit: u32::MAX - 1,
    with_dormant: false,
    only_visible: false,
};

type Lookup<T> = Result<Arc<T>, ServiceError>;

/// An authenticated request. Its operations run with the rights of `principal`.
pub(crate) struct Caller {
    pub(crate) request: AdapterRequest,
    /// The settings within the caller's account.
    pub(crate) settings: Arc<Settings>,
    pub(crate) principal: Principal,
}

impl Caller {
    pub(crate) fn new(
        settings: Arc<Settings>,
        request: AdapterRequest,
        principal: Principal,
    ) -> Self {
        let settings = settings.for_account(request.service().context().account());
        Self {
            request,
            settings,
            principal,
        }
    }

    pub(crate) fn service(&self) -> &Service {
        self.request.service()
    }

    pub(crate) fn context(&self) -> &Context {
        self.service().context()
    }

    pub(crate) fn auth(&self) -> Auth<'_> {
        self.service().auth()
    }

    pub(crate) fn catalog(&self) -> CatalogApi<'_> {
        self.service().catalog()
    }

    pub(crate) fn messaging(&self) -> Messaging<'_> {
        self.service().messaging()
    }

    /// Admits a send or publish request against the share of the caller's account.
    pub(crate) fn admit(&self) -> Result<Permit, ServiceError> {
        self.context().admit(self.auth().home(self.principal))
    }

    pub(crate) fn now(&self) -> Timestamp {
        self.context().clock().now()
    }

    /// Looks up a queue in this node's catalog, without authorization.
    pub(crate) fn known_queue(&self, name: &str) -> Option<Arc<Queue>> {
        self.context().known_queue(name)
    }

    /// Returns the caller's name, if the caller is a user.
    pub(crate) fn user(&self) -> Option<String> {
        match self.principal.who {
            PrincipalId::Key(_) => Some(self.auth().me(self.principal).user?.name.to_string()),
            _ => None,
        }
    }

    pub(crate) async fn authorize(
        &self,
        action: Action,
        resource: Resource<'_>,
    ) -> Result<(), ServiceError> {
        self.auth()
            .authorize(self.principal, action, resource)
            .await
    }

    pub(crate) async fn get<R: NamedResource>(&self, name: &str) -> Lookup<R> {
        self.catalog().get(self.principal, name).await
    }

    /// Creates a resource. Fails with `precondition_failed` if it exists.
    pub(crate) async fn create<R: NamedResource>(
        &self,
        name: Name,
        config: R::Config,
    ) -> Lookup<R> {
        let catalog = self.catalog();
        let absent = absent();
        let put = catalog.put::<R>(self.principal, name, config, &absent);
        Ok(put.await?.thing)
    }

    /// Updates a resource. Fails with `precondition_failed` if `current` is out of date.
    pub(crate) async fn update<R: NamedResource>(
        &self,
        current: &R,
        config: R::Config,
    ) -> Lookup<R> {
        let catalog = self.catalog();
        let unchanged = unchanged(current.settings().version);
        let put = catalog.put::<R>(self.principal, current.name().clone(), config, &unchanged);
        Ok(put.await?.thing)
    }

    /// Creates a subscription. Fails with `precondition_failed` if it exists.
    pub(crate) async fn subscribe(
        &self,
        topic: &Topic,
        name: Name,
        config: SubscriptionConfig,
    ) -> Lookup<Subscription> {
        let catalog = self.catalog();
        let topic = topic.name.clone();
        let absent = absent();
        let put = catalog.put_subscription(self.principal, topic, name, config, &absent);
        Ok(put.await?.thing)
    }

    pub(crate) async fn subscription(&self, topic: &str, name: &str) -> Lookup<Subscription> {
        let catalog = self.catalog();
        catalog.subscription(self.principal, topic, name).await
    }

    /// Returns the queues that have `name` as their dead-letter queue, and that the caller may see.
    pub(crate) async fn source_queues(&self, name: &str) -> Result<Vec<Name>, ServiceError> {
        let sources = self.catalog().dead_letter_sources(self.principal, name);
        Ok(self.auth().visible_queues(self.principal, sources.await?))
    }
}

/// Admits and publishes events, and returns the results that `principal` may see.
pub(crate) async fn publish(
    service: &Service,
    principal: Principal,
    topic: &Arc<Topic>,
    events: Vec<Result<Incoming, Refused>>,
    options: Options,
) -> Result<Published, ServiceError> {
    // Held until the events are stored.
    let mut permit = service.context().admit(service.auth().home(principal))?;
    let messaging = service.messaging();
    let published = messaging.publish(topic, events, options, false, &mut permit);
    Ok(messaging.redact_published(principal, topic, published.await?))
}
