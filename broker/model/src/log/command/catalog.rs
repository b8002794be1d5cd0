//! The commands of group 0.

use serde::{Deserialize, Serialize};

use super::expect::Expect;
use crate::auth::access::{PolicyConfig, PolicyOwner, ResourcePolicyConfig};
use crate::auth::audit::Actor;
use crate::auth::user::{AccountConfig, CollaboratorConfig, KeyConfig, TeamConfig, UserConfig};
use crate::base::digest::Digest;
use crate::base::encoding::json_text;
use crate::base::id::{GroupId, KeyId, Revision};
use crate::base::name::Name;
use crate::base::version::FormatVersion;
use crate::catalog::Movable;
use crate::config::plugin::PluginVersion;
use crate::config::queue::QueueConfig;
use crate::config::schedule::ScheduleConfig;
use crate::config::subscription::SubscriptionConfig;
use crate::config::topic::TopicConfig;
use crate::observe::alarm::{AlarmConfig, AlarmEvaluation, NotifierConfig, SilenceConfig};
use crate::rollout::deployment::Cause;

impl CatalogCommand {
    /// Checks that replicas can read the command from the log. An entry that cannot be read stops
    /// every replica, at every start.
    ///
    /// # Errors
    /// The error that a replica would get.
    pub fn check_readable(&self) -> serde_json::Result<()> {
        let text = json_text::Text::write(self)?;
        <Self as json_text::Text>::read(&text).map(drop)
    }
}

/// A change of the catalog (group 0).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CatalogCommand {
    /// Creates or updates a topic.
    PutTopic {
        /// The topic.
        name: Name,
        /// Its configuration from now on.
        config: TopicConfig,
        /// Why its admission plugin changes, if it does.
        #[serde(default, skip_serializing_if = "Cause::is_default")]
        cause: Cause,
        /// The data groups that a new one may be placed in; empty when there is only one.
        among: Vec<GroupId>,
        /// What must be so before.
        expect: Expect,
    },
    /// Deletes a topic.
    DeleteTopic {
        /// The topic.
        name: Name,
        /// Its subscriptions go with it; without this, a topic that has some is refused as in use.
        cascade: bool,
        /// What must be so before.
        expect: Expect,
    },
    /// Creates or updates a subscription.
    PutSubscription {
        /// The topic it belongs to.
        topic: Name,
        /// The subscription.
        name: Name,
        /// Its configuration from now on.
        config: SubscriptionConfig,
        /// Why its plugin changes, if the change does that.
        cause: Cause,
        /// What must be so before.
        expect: Expect,
    },
    /// Deletes a subscription.
    DeleteSubscription {
        /// The topic it belongs to.
        topic: Name,
        /// The subscription.
        name: Name,
        /// What must be so before.
        expect: Expect,
    },
    /// Creates or updates a queue.
    PutQueue {
        /// The queue.
        name: Name,
        /// Its configuration from now on.
        config: QueueConfig,
        /// Where a new one is placed if `among` is empty; one that exists stays where it is.
        group: GroupId,
        /// The data groups that a new one may be placed in; empty when there is only one.
        among: Vec<GroupId>,
        /// What must be so before.
        expect: Expect,
    },
    /// Deletes a queue with all its entries.
    DeleteQueue {
        /// The queue.
        name: Name,
        /// What must be so before.
        expect: Expect,
    },
    /// Adds a plugin version. The command's only payload is the component, or the last part of it.
    PutPlugin {
        /// The version, as its component describes itself.
        version: PluginVersion,
    },
    /// Deletes a plugin version that no subscription uses.
    DeletePlugin {
        /// The plugin.
        name: Name,
        /// Its version.
        version: String,
    },
    /// Forgets news that every data group has adopted.
    Forget {
        /// The last revision to forget.
        upto: Revision,
    },
    /// Raises the format version of the cluster: every member, learners too, supports it and has
    /// written that down. A revision of the catalog, so that no plan from before counts after it.
    /// Never lowers.
    RaiseVersion {
        /// From now on.
        to: FormatVersion,
    },
    /// Begins to move a queue to another data group, with all that dead letters tie to it. Only
    /// confirms if the queue is there or on its way there. A move back to a group that the queue
    /// has not left yet cancels the move.
    MoveQueue {
        /// The queue.
        name: Name,
        /// The group.
        to: GroupId,
    },
    /// Queues leave, since their new group is ready. A move that is further or unknown changes
    /// nothing.
    Leave {
        /// The revision that began the move.
        revision: Revision,
    },
    /// Queues have moved: their new group has everything. A move that is over or unknown changes
    /// nothing.
    EndMove {
        /// The revision that began the move.
        revision: Revision,
    },
    /// Creates or updates a schedule.
    PutSchedule {
        /// The schedule.
        name: Name,
        /// Its configuration from now on.
        config: ScheduleConfig,
        /// What must be so before.
        expect: Expect,
    },
    /// Deletes a schedule.
    DeleteSchedule {
        /// The schedule.
        name: Name,
        /// What must be so before.
        expect: Expect,
    },
    /// Creates or updates an alarm.
    PutAlarm {
        /// The alarm.
        name: Name,
        /// Its configuration from now on.
        config: AlarmConfig,
        /// What must be so before.
        expect: Expect,
    },
    /// Deletes an alarm.
    DeleteAlarm {
        /// The alarm.
        name: Name,
        /// What must be so before.
        expect: Expect,
    },
    /// Notes what an alarm says: from then on notifiers are told.
    NoteAlarm(AlarmEvaluation),
    /// Notes that a notifier was told of a record, or is told no more.
    EndTelling {
        /// The number of the record.
        record: u64,
        /// The notifier.
        notifier: Name,
        /// Why it was given up.
        failure: Option<String>,
    },
    /// Creates or updates a notifier.
    PutNotifier {
        /// The notifier.
        name: Name,
        /// Its configuration from now on.
        config: NotifierConfig,
        /// What must be so before.
        expect: Expect,
    },
    /// Deletes a notifier that no alarm names.
    DeleteNotifier {
        /// The notifier.
        name: Name,
        /// What must be so before.
        expect: Expect,
    },
    /// Has a notifier told that somebody tries it.
    TestNotifier {
        /// The notifier.
        name: Name,
    },
    /// Creates or updates a silence.
    PutSilence {
        /// The silence.
        name: Name,
        /// Its configuration from now on.
        config: SilenceConfig,
        /// What must be so before.
        expect: Expect,
    },
    /// Deletes a silence.
    DeleteSilence {
        /// The silence.
        name: Name,
        /// What must be so before.
        expect: Expect,
    },
    /// Creates or updates a user.
    PutUser {
        /// The user.
        name: Name,
        /// The configuration from now on.
        config: UserConfig,
        /// What must be so before.
        expect: Expect,
    },
    /// Deletes a user with all keys.
    DeleteUser {
        /// The user.
        name: Name,
        /// What must be so before.
        expect: Expect,
    },
    /// Creates or updates a team.
    PutTeam {
        /// The team.
        name: Name,
        /// The configuration from now on.
        config: TeamConfig,
        /// What must be so before.
        expect: Expect,
    },
    /// Deletes a team without users.
    DeleteTeam {
        /// The team.
        name: Name,
        /// What must be so before.
        expect: Expect,
    },
    /// Creates or updates a policy.
    PutPolicy {
        /// The policy.
        name: Name,
        /// The configuration from now on.
        config: PolicyConfig,
        /// What must be so before.
        expect: Expect,
    },
    /// Deletes a policy that no user has.
    DeletePolicy {
        /// The policy.
        name: Name,
        /// What must be so before.
        expect: Expect,
    },
    /// Sets the policy of a queue or topic.
    PutResourcePolicy {
        /// What has the policy.
        of: PolicyOwner,
        /// The policy from now on.
        config: ResourcePolicyConfig,
        /// What must be so of the policy before.
        expect: Expect,
    },
    /// Takes away the policy of a queue or topic.
    DeleteResourcePolicy {
        /// What has the policy.
        of: PolicyOwner,
        /// What must be so of the policy before.
        expect: Expect,
    },
    /// Makes a key.
    AddKey {
        /// The user.
        user: Name,
        /// The digest of the token.
        digest: Digest,
        /// When the key ends, and what it is good for.
        config: KeyConfig,
    },
    /// Deletes a key.
    DeleteKey {
        /// The user.
        user: Name,
        /// The key.
        key: KeyId,
    },
    /// Does what somebody asked for, and records it if it changes something.
    By {
        /// Who asked.
        actor: Actor,
        /// What.
        command: Box<CatalogCommand>,
    },
    /// Records what somebody does in another group.
    Note {
        /// Who.
        actor: Actor,
        /// The action, as in `queue:purge`.
        action: String,
        /// The thing, as in `queue/orders`.
        resource: String,
    },
    /// Creates or updates an account.
    PutAccount {
        /// Its number.
        name: Name,
        /// The configuration from now on.
        config: AccountConfig,
        /// What must be so before.
        expect: Expect,
    },
    /// Deletes an account with its users, teams and policies.
    DeleteAccount {
        /// Its number.
        name: Name,
        /// What must be so before.
        expect: Expect,
    },
    /// Says what a user of another account may do in an account.
    PutCollaborator {
        /// The user, as [`crate::catalog::Collaborator`] has it.
        name: Name,
        /// The configuration from now on.
        config: CollaboratorConfig,
        /// What must be so before.
        expect: Expect,
    },
    /// Deletes a collaborator.
    DeleteCollaborator {
        /// The user.
        name: Name,
        /// What must be so before.
        expect: Expect,
    },
    /// Brings a part of a component that is too large for one entry of the log: the command's only
    /// payload. [`CatalogCommand::PutPlugin`] brings the last part.
    PutPart {
        /// The digest of the whole component.
        digest: String,
        /// Bytes of the component before this part.
        offset: u64,
    },
    /// Like [`CatalogCommand::RaiseVersion`], but takes no revision if the catalog has none yet, so
    /// a new cluster numbers its revisions from 1 at every format.
    StartAtVersion {
        /// The version of the cluster.
        to: FormatVersion,
    },
    /// Runs a deletion that rests on a [`Close`](super::Close), unless that may have ended.
    Before {
        /// The outcome of the [`Close`](super::Close).
        deadline: crate::Timestamp,
        /// The deletion.
        command: Box<CatalogCommand>,
    },
    /// Replaces the layout, if its version is one more than the stored one.
    SetLayout(crate::admin::layout::Layout),
    /// Begins to move all of these resources as [`CatalogCommand::MoveQueue`] does, or none.
    Move {
        /// The resources, by their full names. The audit log records the first.
        resources: Vec<Movable>,
        /// The target group.
        to: GroupId,
    },
    /// Adds partitions within a queue's `max_partitions`, without changing its configuration.
    RaisePartitions {
        /// The full name of the queue.
        name: Name,
        /// The new count.
        count: u32,
        /// The groups that may get them.
        among: Vec<GroupId>,
    },
    /// Notes that a queue's old partitions have handed over their keys.
    EndRaise {
        /// The queue.
        queue: crate::QueueId,
        /// The count for which that holds. If the queue has another one by now, nothing changes.
        count: u32,
    },
    /// Creates or updates a link, with the subscription and the buffer of an outbound one.
    PutLink {
        /// The link.
        name: Name,
        /// Its new configuration.
        config: crate::config::link::LinkConfig,
        /// The precondition.
        expect: Expect,
    },
    /// Deletes a link with the resources that it owns.
    DeleteLink {
        /// The link.
        name: Name,
        /// The precondition.
        expect: Expect,
    },
    /// Puts the cluster on hold, or ends that.
    Hold {
        /// Whether it is on hold from now on.
        is_on: bool,
    },
}
