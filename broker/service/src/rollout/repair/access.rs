//! What the caller of a redo may correct.

use std::collections::BTreeSet;

use millrace_model::auth::access::AccessRequest;
use millrace_model::catalog::Queue;
use millrace_model::rollout::change::{AdmissionChoice, MemberName};
use millrace_model::{Name, QueueId};

use super::scope::{Scope, Target};
use crate::auth::access::{Action, Resource};
use crate::base::lookup;
use crate::rollout::changes;
use crate::{Principal, Rollout, ServiceError};

/// Most queues that one request can name in `destroy`.
const DESTROYED_MAX: u64 = 1_000;

#[derive(Default)]
pub(super) struct Rights {
    /// The affected subscriptions that the caller may redrive.
    pub(super) subscriptions: BTreeSet<usize>,
    /// The queues from which the caller must not delete.
    pub(super) protected: BTreeSet<QueueId>,
    /// The queues from which wrong messages may be deleted without a replacement.
    pub(super) destroyed: BTreeSet<QueueId>,
}

impl Rights {
    /// Returns the subscription under which the audit log records the redo, as its account names it.
    pub(super) fn audited(&self, scope: &Scope) -> Option<MemberName> {
        let timelines = &scope.history.timelines;
        let members = scope.present.iter().map(|(index, _)| index);
        let mut candidates = members
            .filter(|index| self.subscriptions.contains(index))
            .chain(&self.subscriptions);

        let present = candidates
            .clone()
            .find(|index| timelines[**index].present().is_some());
        let index = present.or_else(|| candidates.next())?;
        Some(timelines[*index].name.short())
    }
}

impl Rollout<'_> {
    /// Requires the rights to redo each affected subscription, or with `partial` one of them.
    pub(super) async fn authorize_redo(
        self,
        principal: Principal,
        scope: &Scope,
    ) -> Result<Rights, ServiceError> {
        let auth = self.auth();
        let mut rights = Rights::default();
        let mut denied = Vec::new();
        for (index, timeline) in scope.history.affected() {
            let name = timeline.name.short();
            if auth.may_do(
                principal,
                AccessRequest::new(Action::Redrive, name.resource()),
            ) {
                rights.subscriptions.insert(index);
            } else {
                let is_member = scope.present.iter().any(|(member, _)| *member == index);
                denied.push((name, is_member || timeline.present().is_some()));
            }
        }

        // A team behind a change may redo it, without seeing its members.
        let has_none = rights.subscriptions.is_empty();
        if let Target::Change(change) = &scope.target
            && has_none
            && !auth.may_read_change(principal, change)
        {
            return Err(changes::not_found(change.number));
        }
        let needs_all = has_none || !scope.request.partial;
        if let Some((name, _)) = denied.iter().find(|(_, is_in_use)| needs_all && *is_in_use) {
            auth.authorize(principal, Action::Redrive, name.resource())
                .await?;
        }

        self.authorize_history(principal, scope).await?;
        if scope.request.partial || !scope.request.dry_run {
            rights.protected = self.protected_queues(principal, scope)?;
        }
        rights.destroyed = self.destroyed_queues(principal, scope).await?;
        Ok(rights)
    }

    /// Requires `peek` for options that deliver more than a subscription would have got.
    async fn authorize_history(
        self,
        principal: Principal,
        scope: &Scope,
    ) -> Result<(), ServiceError> {
        if !scope.renews_all() && scope.request.admission != Some(AdmissionChoice::Skip) {
            return Ok(());
        }
        for route in scope.entries() {
            let topic = route.topic.name.short(scope.account);
            self.auth()
                .authorize(principal, Action::Peek, Resource::Topic(topic.as_str()))
                .await?;
        }
        Ok(())
    }

    /// Returns the queues on which, or on whose dead-letter queues, `purge` is denied.
    fn protected_queues(
        self,
        principal: Principal,
        scope: &Scope,
    ) -> Result<BTreeSet<QueueId>, ServiceError> {
        let check = |name: &Name| {
            let name = name.short(scope.account);
            let resource = Resource::Queue(name.as_str());
            self.auth()
                .check_not_denied(principal, Action::Purge, resource)
        };
        let check_with_letters = |queue: &Queue| {
            check(&queue.name)?;
            let mut rule = queue.settings.config.dead_letter.iter();
            rule.try_for_each(|rule| check(&rule.queue))
        };

        let mut protected = BTreeSet::new();
        for name in scope.affected_queues() {
            let Some(queue) = scope.catalog.queues.get(name) else {
                continue;
            };
            match check_with_letters(queue) {
                Ok(()) => {}
                Err(_) if scope.request.partial => protected.extend([queue.id]),
                Err(denial) => return Err(denial),
            }
        }
        Ok(protected)
    }

    async fn destroyed_queues(
        self,
        principal: Principal,
        scope: &Scope,
    ) -> Result<BTreeSet<QueueId>, ServiceError> {
        let named = &scope.request.destroy;
        ServiceError::check_range("/destroy", named.len() as u64, 0, DESTROYED_MAX)?;

        let catalog = self.context.log().catalog();
        let mut destroyed = BTreeSet::new();
        for (index, text) in named.iter().enumerate() {
            let Some(name) = text.strip_prefix("queue/") else {
                let detail =
                    format!("a redo deletes only from queues: write queue/NAME, not {text:?}");
                let pointer = format!("/destroy/{index}");
                return Err(ServiceError::problem(&pointer, "invalid_value", detail));
            };
            self.auth()
                .authorize(principal, Action::Purge, Resource::Queue(name))
                .await?;
            destroyed.insert(lookup::queue(&catalog, name)?.id);
        }
        Ok(destroyed)
    }
}
