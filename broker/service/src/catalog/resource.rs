//! List, get, put and delete, implemented once for all resources that have a name and a
//! configuration.
//!
//! A kind of resource implements two traits. [`Stored`] maps it to the catalog and its commands;
//! every row of `named_resources!` has it. [`NamedResource`] holds its validation and other rules.

use std::future::{Future, ready};
use std::sync::Arc;

use millrace_model::catalog::Named;
use millrace_model::log::command::{CatalogCommand, Expect};
use millrace_model::{Catalog, Feature, Name, NamedConfig, Refusal, Versioned};

use super::CatalogApi;
use crate::auth::access::{Action, Resource, Visibility};
use crate::auth::changes::CatalogEntry;
use crate::base::feature::check_feature;
use crate::base::lookup;
use crate::{Context, Precondition, Principal, Put, ServiceError, Span};

/// How often a put is retried after [`NamedResource::resolve`]. It may first wait for a move, and
/// then start one.
const RESOLUTIONS_MAX: usize = 2;

/// How the catalog stores a kind of resource.
pub trait Stored: CatalogEntry + Send + Sync + 'static {
    /// The settings that a client provides.
    type Config: Send + Sync;
    /// The name of the kind, such as `queue`.
    const KIND: &'static str;
    /// The refusal for an unknown name.
    const NOT_FOUND: fn(String) -> Refusal;
    /// The format feature that a put or delete needs.
    const FEATURE: Option<Feature> = None;

    /// Returns the resource as policies name it.
    fn resource(name: &str) -> Resource<'_>;

    /// Returns the stored name.
    fn name(&self) -> &Name;

    /// Returns the configuration and its version.
    fn settings(&self) -> &Versioned<Self::Config>;

    /// Looks up one resource.
    fn find(catalog: &Catalog, name: &str) -> Option<Arc<Self>>;

    /// Returns the visible resources in `span`, and one more if the list continues.
    fn page(catalog: &Catalog, span: Span<'_>, visible: Visibility<'_>) -> Vec<Arc<Self>>;

    /// Returns the command that creates or updates the resource.
    ///
    /// # Errors
    /// The command cannot express the configuration.
    fn put_command(
        change: AuthorizedPut<'_>,
        catalog: &Catalog,
        config: Self::Config,
        expect: Expect,
    ) -> Result<CatalogCommand, ServiceError>;

    /// Returns the command that deletes the resource.
    fn delete_command(name: Name, expect: Expect) -> CatalogCommand;
}

/// The rules of a kind of resource. Only [`Self::validate`] has no default.
pub trait NamedResource: Stored {
    /// Whether it grants permissions. A restricted key may then not change it, and an update
    /// returns only when no node honours the old permissions, which takes seconds in a cluster.
    const GRANTS_RIGHTS: bool = false;
    /// Whether a deletion waits in the same way.
    const DELETE_REVOKES: bool = Self::GRANTS_RIGHTS;
    /// Whether it belongs to the whole broker instead of one account.
    const IS_GLOBAL: bool = false;

    /// Validates and normalizes a configuration, and authorizes the use of the resources that it
    /// names. Runs before the catalog is read.
    fn validate(
        change: AuthorizedPut<'_>,
        config: &mut Self::Config,
    ) -> impl Future<Output = Result<(), ServiceError>> + Send;

    /// Checks a valid configuration against the current catalog.
    fn check(
        _change: AuthorizedPut<'_>,
        _catalog: &Catalog,
        _config: &Self::Config,
    ) -> impl Future<Output = Result<(), ServiceError>> + Send {
        ready(Ok(()))
    }

    /// Adds data from other nodes to the command, such as the score of a canary.
    fn annotate(
        _change: AuthorizedPut<'_>,
        _catalog: &Catalog,
        _command: &mut CatalogCommand,
    ) -> impl Future<Output = ()> + Send {
        ready(())
    }

    /// Removes the cause of a refusal that is not the client's concern. Returns whether the command
    /// should be tried again.
    fn resolve(
        _change: AuthorizedPut<'_>,
        _command: &CatalogCommand,
        _refusal: &Refusal,
    ) -> impl Future<Output = Result<bool, ServiceError>> + Send {
        ready(Ok(false))
    }

    /// Waits until a stored change has taken effect.
    fn take_effect(_change: AuthorizedPut<'_>) -> impl Future<Output = ()> + Send {
        ready(())
    }

    /// Refuses to put or delete a resource of this name.
    ///
    /// # Errors
    /// The resource is built in.
    fn check_mutable(_name: &Name) -> Result<(), ServiceError> {
        Ok(())
    }

    /// Returns whether creating this resource can take permissions away, and so waits like an
    /// update.
    fn create_revokes(&self) -> bool {
        false
    }

    /// Returns the error for a name that the catalog does not have.
    fn not_found(name: &str) -> ServiceError {
        lookup::missing(Self::KIND, name, Self::NOT_FOUND)
    }

    /// Translates a client's name, or a prefix of one, into the stored form.
    fn stored_prefix(name: &str) -> String {
        name.to_owned()
    }

    /// Translates the name of a resource that a client changes into the stored form.
    ///
    /// # Errors
    /// `invalid_name`.
    fn stored_name(_context: &Context, name: Name) -> Result<Name, ServiceError> {
        Ok(name)
    }

    /// Returns the resource under the name that clients use.
    fn shown(self: Arc<Self>) -> Arc<Self> {
        self
    }
}

/// An authorized request to put a resource.
#[derive(Clone, Copy, Debug)]
pub struct AuthorizedPut<'a> {
    pub(crate) api: CatalogApi<'a>,
    pub(crate) principal: Principal,
    pub(crate) name: &'a Name,
}

impl AuthorizedPut<'_> {
    /// Requires a further permission of the caller.
    pub(crate) async fn authorize(
        self,
        action: Action,
        resource: Resource<'_>,
    ) -> Result<(), ServiceError> {
        let auth = self.api.auth();
        auth.authorize(self.principal, action, resource).await
    }
}

impl CatalogApi<'_> {
    /// Lists resources by name, one more than [`Span::limit`] if the list continues.
    ///
    /// # Errors
    /// `forbidden`, or an availability error.
    pub async fn list<R: NamedResource>(
        self,
        principal: Principal,
        span: Span<'_>,
    ) -> Result<Vec<Arc<R>>, ServiceError> {
        let prefix = R::stored_prefix(span.prefix);
        let after = R::stored_prefix(span.after);
        let span = Span {
            prefix: &prefix,
            after: &after,
            ..span
        };
        let visible = self
            .auth()
            .authorize_span(principal, Action::List, R::resource(&prefix), span)
            .await?;

        let catalog = self.owner(R::IS_GLOBAL).fresh().await?;
        let page = R::page(&catalog, span, visible);
        Ok(page.into_iter().map(R::shown).collect())
    }

    /// Reads one resource.
    ///
    /// # Errors
    /// `forbidden`, `invalid_name`, the kind's `*_not_found`, or an availability error.
    pub async fn get<R: NamedResource>(
        self,
        principal: Principal,
        name: &str,
    ) -> Result<Arc<R>, ServiceError> {
        let stored = R::stored_prefix(name);
        self.auth()
            .authorize(principal, Action::Get, R::resource(&stored))
            .await?;

        let catalog = self.owner(R::IS_GLOBAL).fresh().await?;
        let resource = R::find(&catalog, &stored);
        resource.map(R::shown).ok_or_else(|| R::not_found(name))
    }

    /// Creates or updates a resource. Repeating the request changes nothing.
    ///
    /// # Errors
    /// `forbidden`, a validation error, `*_not_found` for a resource that the configuration names,
    /// `precondition_failed`, `limit_reached`, or an availability error.
    pub async fn put<R: NamedResource>(
        self,
        principal: Principal,
        name: Name,
        mut config: R::Config,
        precondition: &Precondition,
    ) -> Result<Put<R>, ServiceError> {
        let name = self.may_change::<R>(principal, Action::Put, name).await?;
        let change = AuthorizedPut {
            api: self,
            principal,
            name: &name,
        };
        R::validate(change, &mut config).await?;

        let context = self.owner(R::IS_GLOBAL);
        let catalog = context.fresh().await?;
        R::check(change, &catalog, &config).await?;
        let expect = expect::<R>(&catalog, &name, precondition)?;
        let mut command = R::put_command(change, &catalog, config, expect)?;
        R::annotate(change, &catalog, &mut command).await;

        // Some refusals can be resolved, such as by moving two queues into one group.
        let auth = self.auth().with(&context);
        let mut put = auth.put::<R>(principal, command.clone()).await;
        for _ in 0..RESOLUTIONS_MAX {
            match &put {
                Err(ServiceError::Refused(refusal))
                    if R::resolve(change, &command, refusal).await? => {}
                _ => break,
            }
            put = auth.put::<R>(principal, command.clone()).await;
        }
        let Put { thing, is_new } = put?;

        // Wait even if nothing changed: this may be the retry of an update whose response was lost.
        if R::GRANTS_RIGHTS && (!is_new || thing.create_revokes()) {
            auth.await_lease_expiry().await;
        }
        R::take_effect(change).await;
        let thing = thing.shown();
        Ok(Put { thing, is_new })
    }

    /// Deletes a resource.
    ///
    /// # Errors
    /// `forbidden`, the kind's `*_not_found`, `in_use`, `already_exists` for a built-in resource,
    /// `precondition_failed`, or an availability error.
    pub async fn delete<R: NamedResource>(
        self,
        principal: Principal,
        name: Name,
        precondition: &Precondition,
    ) -> Result<(), ServiceError> {
        let name = self
            .may_change::<R>(principal, Action::Delete, name)
            .await?;
        let context = self.owner(R::IS_GLOBAL);
        let expect = expect::<R>(&*context.fresh().await?, &name, precondition)?;
        let auth = self.auth().with(&context);
        let command = R::delete_command(name, expect);
        auth.delete(principal, command).await?;
        if R::DELETE_REVOKES {
            auth.await_lease_expiry().await;
        }
        Ok(())
    }

    /// Authorizes a put or delete, and returns the stored form of the name.
    pub(super) async fn may_change<R: NamedResource>(
        self,
        principal: Principal,
        action: Action,
        name: Name,
    ) -> Result<Name, ServiceError> {
        if let Some(feature) = R::FEATURE {
            let kind = format!("a {}", R::KIND);
            check_feature(&self.context.full_catalog(), feature, &kind)?;
        }

        let name = R::stored_name(self.context, name)?;
        let auth = self.auth();
        let resource = R::resource(name.as_str());
        if R::GRANTS_RIGHTS {
            auth.authorize_rights(principal, action, resource).await?;
        } else {
            auth.authorize(principal, action, resource).await?;
        }
        R::check_mutable(&name)?;
        Ok(name)
    }

    /// Returns the context whose catalog holds a resource.
    fn owner(self, is_global: bool) -> Context {
        if is_global {
            self.context.unscoped()
        } else {
            self.context.clone()
        }
    }
}

/// Converts a precondition to the form that the state machine checks again when it applies the
/// command.
pub(super) fn expect<R: Stored>(
    catalog: &Catalog,
    name: &Name,
    precondition: &Precondition,
) -> Result<Expect, ServiceError> {
    let current = R::find(catalog, name.as_str());
    precondition.expect(current.map(|resource| resource.settings().version))
}

impl<C: NamedConfig> Stored for Named<C>
where
    Self: CatalogEntry,
{
    type Config = C;
    const KIND: &'static str = C::KIND;
    const NOT_FOUND: fn(String) -> Refusal = C::NOT_FOUND;
    const FEATURE: Option<Feature> = C::FEATURE;

    fn resource(name: &str) -> Resource<'_> {
        C::resource(name)
    }

    fn name(&self) -> &Name {
        &self.name
    }

    fn settings(&self) -> &Versioned<C> {
        &self.settings
    }

    fn find(catalog: &Catalog, name: &str) -> Option<Arc<Self>> {
        C::listed(catalog).get(name).cloned()
    }

    fn page(catalog: &Catalog, span: Span<'_>, visible: Visibility<'_>) -> Vec<Arc<Self>> {
        visible.page(&C::listed(catalog), span, |_| true)
    }

    fn put_command(
        change: AuthorizedPut<'_>,
        _: &Catalog,
        config: C,
        expect: Expect,
    ) -> Result<CatalogCommand, ServiceError> {
        Ok(config.put(change.name.clone(), expect))
    }

    fn delete_command(name: Name, expect: Expect) -> CatalogCommand {
        C::delete(name, expect)
    }
}
