//! Narrows a list, or a sum, to the names on which the caller has a permission.

use std::ops::Bound;

use millrace_model::Name;
use millrace_model::auth::access::{AccessRequest, Action, Kind, Resource};
use millrace_model::catalog::SharedMap;

use super::Principal;
use crate::{Auth, ServiceError, Span};

/// The resources of one kind that an authorized request may show.
#[derive(Clone, Copy, Debug)]
pub struct Visibility<'a> {
    /// `None` if the caller has the permission on all that it has asked for.
    restriction: Option<Restriction<'a>>,
}

/// The permission that each resource needs.
#[derive(Clone, Copy, Debug)]
struct Restriction<'a> {
    auth: Auth<'a>,
    principal: Principal,
    action: Action,
    kind: Kind,
}

impl<'a> Auth<'a> {
    /// Authorizes an action on the resources of a list: on all of them, or on some if the list asks
    /// only for the visible ones.
    ///
    /// # Errors
    /// `forbidden`, or an availability error.
    pub(crate) async fn authorize_span(
        self,
        principal: Principal,
        action: Action,
        resources: Resource<'_>,
        span: Span<'_>,
    ) -> Result<Visibility<'a>, ServiceError> {
        if span.only_visible {
            return self.authorize_some(principal, action, resources).await;
        }
        self.authorize(principal, action, resources).await?;
        Ok(Visibility { restriction: None })
    }

    /// Authorizes an action on at least one of `resources`, which is a prefix or a pattern. Only
    /// the policies decide, so a refusal does not reveal which resources exist.
    ///
    /// # Errors
    /// `forbidden`, or an availability error.
    pub(crate) async fn authorize_some(
        self,
        principal: Principal,
        action: Action,
        resources: Resource<'_>,
    ) -> Result<Visibility<'a>, ServiceError> {
        let on_all = AccessRequest::new(action, resources);
        if !principal.acting().is_user() || self.may_do(principal, on_all.clone()) {
            self.authorize(principal, action, resources).await?;
            return Ok(Visibility { restriction: None });
        }

        let on_any = principal.context(on_all.on_any());
        let on_any = on_any.within(self.context.account());
        let kind = on_any.kind;
        if !self.may(principal.who, &on_any) || !self.state.lease.is_current() {
            self.authorize_again(principal, on_any).await?;
        }

        let restriction = Some(Restriction {
            auth: self,
            principal,
            action,
            kind,
        });
        Ok(Visibility { restriction })
    }
}

impl Restriction<'_> {
    fn allows(self, name: &str) -> bool {
        let access = AccessRequest::of(self.action, self.kind, name.into());
        self.auth.may_do(self.principal, access)
    }

    /// Whether the policies may allow a name with this prefix.
    fn may_allow(self, prefix: &str) -> bool {
        let access = AccessRequest::of(self.action, self.kind, format!("{prefix}*").into());
        self.auth.may_do(self.principal, access.on_any())
    }

    /// Returns the shortest prefix of `name` under which the policies allow nothing.
    fn closed_prefix(self, name: &str) -> Option<&str> {
        if self.may_allow(name) {
            return None;
        }
        let mut prefixes = name.char_indices().skip(1).map(|(end, _)| &name[..end]);
        let shorter = prefixes.find(|prefix| !self.may_allow(prefix));
        Some(shorter.unwrap_or(name))
    }
}

impl Visibility<'_> {
    /// Whether nothing is left out.
    pub(crate) fn is_complete(self) -> bool {
        self.restriction.is_none()
    }

    /// Whether the resource is shown. A subscription is named `TOPIC/NAME`.
    pub(crate) fn shows(self, name: &str) -> bool {
        self.restriction
            .is_none_or(|restriction| restriction.allows(name))
    }

    /// As [`Self::shows`], for a subscription.
    pub(crate) fn shows_subscription(self, topic: &Name, name: &Name) -> bool {
        self.is_complete() || self.shows(&format!("{topic}/{name}"))
    }

    /// Returns the shown values in `span` that `is_listed` accepts, and one more if the list
    /// continues.
    pub(crate) fn page<V: Clone>(
        self,
        map: &SharedMap<Name, V>,
        span: Span<'_>,
        is_listed: impl Fn(&V) -> bool,
    ) -> Vec<V> {
        self.entries(map, span.prefix, span.start())
            .map(|(_, value)| value)
            .filter(|value| is_listed(value))
            .take(span.limit as usize + 1)
            .cloned()
            .collect()
    }

    /// Returns the shown entries with a prefix, from `start` on.
    pub(crate) fn entries<'m, V>(
        self,
        map: &'m SharedMap<Name, V>,
        prefix: &str,
        start: Bound<&str>,
    ) -> impl Iterator<Item = (&'m Name, &'m V)> {
        self.candidates(map, prefix, start)
            .filter(move |(name, _)| self.shows(name.as_str()))
    }

    /// As [`Self::entries`], with each entry whose name may begin a shown one, as that of a topic
    /// does for its subscriptions. The names under a prefix that the policies exclude are skipped
    /// in one step, so the resources of other teams do not add to the work.
    pub(crate) fn candidates<'m, V>(
        self,
        map: &'m SharedMap<Name, V>,
        prefix: &str,
        start: Bound<&str>,
    ) -> impl Iterator<Item = (&'m Name, &'m V)> {
        let mut remaining = map.range::<_, str>((start, Bound::Unbounded));
        std::iter::from_fn(move || {
            loop {
                let (name, value) = remaining.next()?;
                if !name.as_str().starts_with(prefix) {
                    return None;
                }

                let closed_prefix = self
                    .restriction
                    .and_then(|restriction| restriction.closed_prefix(name.as_str()));
                let Some(closed_prefix) = closed_prefix else {
                    return Some((name, value));
                };

                let after_prefix = format!("{closed_prefix}{}", char::MAX);
                let start = Bound::Excluded(after_prefix.as_str());
                remaining = map.range::<_, str>((start, Bound::Unbounded));
            }
        })
    }
}
