//! The redo: repairs what one mistake did to retained events, and nothing else.
//!
//! `effect` selects the subscriptions that the mistake has altered for an event, `difference`
//! compares them with the routing in force, and `commit` corrects them.
//!
//! Nothing is stored but each event's record, which is replaced together with its messages. So a
//! client can resume a redo on any node, and a repeat changes nothing.
//!
//! A `resend` selects other events, and plans, places and records their messages in the same way.
//!
//! A redo runs in steps (`step`), each from a `position` that the client carries. `scope` and
//! `range` say which mistakes and events it covers, and `access` what the caller may correct. A
//! step reads a `page` of events, and plans them under past routings (`routings`) and the present
//! one (`today`). `order` and `room` hold corrections to FIFO order and to the limits of queues.

mod access;
mod admission;
mod commit;
mod difference;
mod effect;
mod followers;
mod history;
mod order;
mod outputs;
mod page;
mod page_time;
mod parts;
mod paused;
mod position;
mod range;
mod record;
mod recorder;
mod renames;
mod resend;
mod rewrite;
mod room;
mod routings;
mod scope;
mod step;
mod today;

use millrace_model::Feature;
use millrace_model::rollout::change::{ChangeRedo, ChangeRedoStep, MemberName};

use self::paused::Paused;
use self::position::Position;
use self::recorder::Recorder;
use self::scope::{Scope, Target};
use self::step::Step;
use super::rehearse::rehearsal::READ_BYTES;
use crate::auth::access::{Action, Resource};
use crate::base::feature::check_feature;
use crate::base::lookup;
use crate::{Messaging, Principal, Rollout, ServiceError, SubscriptionName};

/// The repairs that are between two of their steps.
#[derive(Default)]
pub(super) struct PausedRepairs {
    redos: Paused<step::Indexes>,
    resends: Paused<resend::Indexes>,
}

impl Rollout<'_> {
    /// Takes one step of the redo of a change.
    ///
    /// # Errors
    /// `change_not_found`, `change_open`, `change_superseded`, `forbidden`, `account_full`,
    /// `overloaded`, a validation error, or an availability error.
    pub async fn redo_change(
        self,
        principal: Principal,
        number: u64,
        request: ChangeRedo,
    ) -> Result<ChangeRedoStep, ServiceError> {
        let change = self.find_change(number).await?;
        self.repair(principal, Target::Change(change), request)
            .await
    }

    /// Takes one step of a redo that gives events the present version of one subscription.
    ///
    /// # Errors
    /// As [`Self::redo_change`], with `topic_not_found` and `subscription_not_found`.
    pub async fn redo_subscription(
        self,
        principal: Principal,
        place: SubscriptionName<'_>,
        request: ChangeRedo,
    ) -> Result<ChangeRedoStep, ServiceError> {
        let SubscriptionName { topic, name } = place;
        self.auth()
            .authorize(
                principal,
                Action::Redrive,
                Resource::Subscription(topic, name),
            )
            .await?;
        let catalog = self.context.fresh().await?;
        check_feature(&catalog, Feature::Changes, "this redo")?;

        let (route, subscription) = lookup::subscription(&catalog, topic, name)?;
        if subscription.owner.is_some() || request.role.is_some() {
            let detail = "this redo takes no `role`, and no subscription of a link";
            return Err(ServiceError::problem("", "invalid_value", detail));
        }
        let topic = route.topic.name.full(self.context.account());
        let name = MemberName::new(&topic, Some(&subscription.name));
        self.repair(principal, Target::Subscription(name), request)
            .await
    }

    async fn repair(
        self,
        principal: Principal,
        target: Target,
        request: ChangeRedo,
    ) -> Result<ChangeRedoStep, ServiceError> {
        let account = self.context.account();
        let mut scope = Scope::new(self.context.full_catalog(), account, target, request, None);
        let mut rights = self.authorize_redo(principal, &scope).await?;

        let problems = scope.request.from.and_then(|from| from.problem("/from"));
        ServiceError::check(problems.into_iter().collect())?;
        let limit = scope.request.limit.map_or(1, u64::from);
        ServiceError::check_range("/limit", limit, 1, u32::MAX.into())?;
        if let Some(since) = self.requested_since(&scope).await? {
            scope = Scope::new(
                scope.catalog,
                account,
                scope.target,
                scope.request,
                Some(since),
            );
            rights = self.authorize_redo(principal, &scope).await?;
        }
        let position = Position::of(&scope)?;
        scope.check(|text| self.auth().redact_names(principal, text, None))?;

        let slot = self.state.rehearsals.take(account)?;
        let after = scope.request.after.as_ref();
        let paused = after.and_then(|after| self.state.paused.redos.resume(&scope.key(after)));
        let audited = rights.audited(&scope);
        if !scope.request.dry_run {
            self.messaging().check_storage()?;
            // One entry stands for all steps that this node takes in a row.
            if let Some(name) = audited.as_ref().filter(|_| paused.is_none()) {
                self.auth()
                    .audit_former(principal, Action::Redrive, name.resource())
                    .await?;
            }
        }
        let recorder = Recorder::new(self, principal, audited);

        // In the lane, a step that has begun also ends if the client leaves.
        let context = self.context.isolated(READ_BYTES).unscoped();
        let owned = self.with(&context).owned();
        let work = async move |_: Messaging<'_>| {
            let _slot = slot;
            let rollout = owned.part();
            let mut step = Step::new(rollout, (&scope, &rights), position, paused);
            let result = Box::pin(step.take()).await;
            if !scope.request.dry_run {
                recorder.record(rollout, &scope, &step).await;
            }
            result.map(|()| step.results)
        };
        let mut results = self.messaging().in_scan_lane(work).await?;

        // A table on the path can be another team's.
        let is_visible = |name: &str| self.auth().may_get(principal, Resource::Lookup(name));
        results
            .lookup_changes
            .retain(|change| is_visible(&change.lookup));
        Ok(results)
    }
}
