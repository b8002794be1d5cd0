//! The commands of group 0.

use serde::{Deserialize, Serialize};

use super::change::{OpenChange, UpdateChange};
use super::expect::Expect;
use crate::auth::access::{PolicyConfig, PolicyOwner, ResourcePolicyConfig};
use crate::auth::audit::Actor;
use crate::auth::user::{AccountConfig, CollaboratorConfig, KeyConfig, TeamConfig, UserConfig};
use crate::base::digest::Digest;
use crate::base::encoding::json_text;
use crate::base::id::{GroupId, KeyId, Revision};
use crate::base::name::Name;
use crate::base::version::FormatVersion;
use crate::catalog::{Movable, ProjectRecord};
use crate::config::plugin::PluginVersion;
use crate::config::queue::QueueConfig;
use crate::config::schedule::ScheduleConfig;
use crate::config::subscription::SubscriptionConfig;
use crate::config::topic::TopicConfig;
use crate::observe::alarm::{AlarmConfig, AlarmEvaluation, NotifierConfig, SilenceConfig};
use crate::rollout::deployment::DeploymentDetails;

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
        /// Its new configuration.
        config: TopicConfig,
        /// Why its admission plugin changes, if it does.
        #[serde(default, skip_serializing_if = "DeploymentDetails::is_default")]
        cause: DeploymentDetails,
        /// The data groups that a new one may be placed in; empty when there is only one.
        among: Vec<GroupId>,
        /// The precondition.
        expect: Expect,
    },
    /// Deletes a topic.
    DeleteTopic {
        /// The topic.
        name: Name,
        /// Whether to delete its subscriptions too. If not, a topic that has any is refused as in
        /// use.
        cascade: bool,
        /// The precondition.
        expect: Expect,
    },
    /// Creates or updates a subscription.
    PutSubscription {
        /// The topic it belongs to.
        topic: Name,
        /// The subscription.
        name: Name,
        /// Its new configuration.
        config: SubscriptionConfig,
        /// Why its plugin changes, if it does.
        cause: DeploymentDetails,
        /// The precondition.
        expect: Expect,
    },
    /// Deletes a subscription.
    DeleteSubscription {
        /// The topic it belongs to.
        topic: Name,
        /// The subscription.
        name: Name,
        /// The precondition.
        expect: Expect,
    },
    /// Creates or updates a queue.
    PutQueue {
        /// The queue.
        name: Name,
        /// Its new configuration.
        config: QueueConfig,
        /// Where a new one is placed if `among` is empty; one that exists stays where it is.
        group: GroupId,
        /// The data groups that a new one may be placed in; empty when there is only one.
        among: Vec<GroupId>,
        /// The precondition.
        expect: Expect,
    },
    /// Deletes a queue with all its entries.
    DeleteQueue {
        /// The queue.
        name: Name,
        /// The precondition.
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
    /// Drops the changes that every data group has adopted.
    Forget {
        /// The last revision to drop.
        upto: Revision,
    },
    /// Raises the cluster's format version, once every member, including learners, supports and has
    /// persisted it. It takes a catalog revision, which invalidates earlier plans. It never lowers
    /// the version.
    RaiseVersion {
        /// The new version.
        to: FormatVersion,
    },
    /// Starts to move a queue to another data group, with the queues that dead letters link to it.
    /// Only confirms if the queue is already there or moving there. A move back to a group that the
    /// queue has not left yet cancels the move.
    MoveQueue {
        /// The queue.
        name: Name,
        /// The group.
        to: GroupId,
    },
    /// Lets the queues leave, since their new group is ready. Ignored if the move is past this
    /// stage or unknown.
    Leave {
        /// The revision that began the move.
        revision: Revision,
    },
    /// Ends a move: the new group has all data. Ignored if the move is finished or unknown.
    EndMove {
        /// The revision that began the move.
        revision: Revision,
    },
    /// Creates or updates a schedule.
    PutSchedule {
        /// The schedule.
        name: Name,
        /// Its new configuration.
        config: ScheduleConfig,
        /// The precondition.
        expect: Expect,
    },
    /// Deletes a schedule.
    DeleteSchedule {
        /// The schedule.
        name: Name,
        /// The precondition.
        expect: Expect,
    },
    /// Creates or updates an alarm.
    PutAlarm {
        /// The alarm.
        name: Name,
        /// Its new configuration.
        config: AlarmConfig,
        /// The precondition.
        expect: Expect,
    },
    /// Deletes an alarm.
    DeleteAlarm {
        /// The alarm.
        name: Name,
        /// The precondition.
        expect: Expect,
    },
    /// Records an alarm's evaluation, which triggers its notifications.
    NoteAlarm(AlarmEvaluation),
    /// Records that a notification was sent or abandoned.
    EndTelling {
        /// The number of the record.
        record: u64,
        /// The notifier.
        notifier: Name,
        /// Why it was abandoned.
        failure: Option<String>,
    },
    /// Creates or updates a notifier.
    PutNotifier {
        /// The notifier.
        name: Name,
        /// Its new configuration.
        config: NotifierConfig,
        /// The precondition.
        expect: Expect,
    },
    /// Deletes a notifier that no alarm names.
    DeleteNotifier {
        /// The notifier.
        name: Name,
        /// The precondition.
        expect: Expect,
    },
    /// Sends a test notification.
    TestNotifier {
        /// The notifier.
        name: Name,
    },
    /// Creates or updates a silence.
    PutSilence {
        /// The silence.
        name: Name,
        /// Its new configuration.
        config: SilenceConfig,
        /// The precondition.
        expect: Expect,
    },
    /// Deletes a silence.
    DeleteSilence {
        /// The silence.
        name: Name,
        /// The precondition.
        expect: Expect,
    },
    /// Creates or updates a user.
    PutUser {
        /// The user.
        name: Name,
        /// The new configuration.
        config: UserConfig,
        /// The precondition.
        expect: Expect,
    },
    /// Deletes a user with all keys.
    DeleteUser {
        /// The user.
        name: Name,
        /// The precondition.
        expect: Expect,
    },
    /// Creates or updates a team.
    PutTeam {
        /// The team.
        name: Name,
        /// The new configuration.
        config: TeamConfig,
        /// The precondition.
        expect: Expect,
    },
    /// Deletes a team without users.
    DeleteTeam {
        /// The team.
        name: Name,
        /// The precondition.
        expect: Expect,
    },
    /// Creates or updates a policy.
    PutPolicy {
        /// The policy.
        name: Name,
        /// The new configuration.
        config: PolicyConfig,
        /// The precondition.
        expect: Expect,
    },
    /// Deletes a policy that no user has.
    DeletePolicy {
        /// The policy.
        name: Name,
        /// The precondition.
        expect: Expect,
    },
    /// Sets the policy of a queue or topic.
    PutResourcePolicy {
        /// The queue or topic.
        of: PolicyOwner,
        /// The new policy.
        config: ResourcePolicyConfig,
        /// The precondition on the policy.
        expect: Expect,
    },
    /// Deletes the policy of a queue or topic.
    DeleteResourcePolicy {
        /// The queue or topic.
        of: PolicyOwner,
        /// The precondition on the policy.
        expect: Expect,
    },
    /// Creates a key.
    AddKey {
        /// The user.
        user: Name,
        /// The digest of the token.
        digest: Digest,
        /// The key's expiry and restrictions.
        config: KeyConfig,
    },
    /// Deletes a key.
    DeleteKey {
        /// The user.
        user: Name,
        /// The key.
        key: KeyId,
    },
    /// Runs a command for an actor, and audits it if it changes something.
    By {
        /// The caller.
        actor: Actor,
        /// The command.
        command: Box<CatalogCommand>,
    },
    /// Adds an action in another group to the audit log.
    Note {
        /// The caller.
        actor: Actor,
        /// The action, as in `queue:purge`.
        action: String,
        /// The resource, as in `queue/orders`.
        resource: String,
    },
    /// Records what a step of a redo has done. Needs [`crate::Feature::Repairs`].
    NoteRedo(Box<super::RedoNote>),
    /// Records what an erasure deletes. Needs [`crate::Feature::Erasure`].
    NoteErasure(Box<super::ErasureNote>),
    /// Creates or updates an account.
    PutAccount {
        /// Its number.
        name: Name,
        /// The new configuration.
        config: AccountConfig,
        /// The precondition.
        expect: Expect,
    },
    /// Deletes an account with its users, teams and policies.
    DeleteAccount {
        /// Its number.
        name: Name,
        /// The precondition.
        expect: Expect,
    },
    /// Sets the permissions that a user of another account has in an account.
    PutCollaborator {
        /// The user, as [`crate::catalog::Collaborator`] has it.
        name: Name,
        /// The new configuration.
        config: CollaboratorConfig,
        /// The precondition.
        expect: Expect,
    },
    /// Deletes a collaborator.
    DeleteCollaborator {
        /// The user.
        name: Name,
        /// The precondition.
        expect: Expect,
    },
    /// Stores a part of a component that is too large for one log entry. The part is the command's
    /// only payload. [`CatalogCommand::PutPlugin`] carries the last part.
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
    /// Runs a deletion that depends on a [`Close`](super::Close), unless that may have expired.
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
    /// Records that a queue's old partitions have handed over their keys.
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
    /// Notes that no timer needs these versions of a subscription any more. Its configuration and
    /// its `ETag` stay.
    ReleaseVersions {
        /// The topic it belongs to.
        topic: Name,
        /// The subscription.
        name: Name,
        /// The numbers of the versions.
        numbers: Vec<u64>,
        /// The subscription whose timers were read.
        expect: Expect,
    },
    /// Runs a put, and stores a project's record with the resource. Another record is a change even
    /// if the configuration stays.
    ForProject {
        /// The record.
        record: ProjectRecord,
        /// The put.
        command: Box<CatalogCommand>,
    },
    /// Opens a change of routing.
    OpenChange(Box<OpenChange>),
    /// Steps, promotes, rolls back or closes one.
    UpdateChange(Box<UpdateChange>),
    /// Adds a version of a lookup. The command's only payload is its bytes, or the last part of
    /// them after [`CatalogCommand::PutPart`].
    PutLookup {
        /// The version.
        version: crate::config::lookup::LookupVersion,
        /// The digest of a stored secret that these bytes replace, sealed with another key.
        reseals: Option<String>,
    },
    /// Deletes a version of a lookup that no stage pins.
    DeleteLookup {
        /// The lookup.
        name: Name,
        /// Its version.
        version: String,
    },
    /// Orders a scrub, or records a node's part in it. Needs [`crate::Feature::Scrubs`].
    Scrub(crate::admin::scrub::ScrubCommand),
}
