//! The catalog of group 0: topics, subscriptions, queues, plugin versions and named resources.
//!
//! A command validates its change, writes the rows, and queues [`updates`] for the data groups.
//! [`CatalogState`] lists the invariants. Uses `storage`, `group`, and the `Settings` of `queue`.

mod account;
mod alarm;
mod archive;
mod audit;
mod audit_log;
mod changes;
mod commands;
mod component;
mod cursor;
mod deployment;
mod feed;
pub(crate) mod format;
mod hold;
pub(crate) mod layout;
mod link;
mod load;
mod lookup;
mod named;
mod partitions;
mod pins;
mod placement;
mod plugin;
mod queue;
mod queue_move;
mod resource_policy;
mod schedule;
mod scrub;
mod subscription;
mod topic;
mod topic_move;
mod updates;
mod upgrade;
mod user;
mod versions;

use std::sync::Arc;

use millrace_model::auth::access::PolicyConfig;
use millrace_model::auth::audit::Actor;
use millrace_model::auth::user::{CollaboratorConfig, TeamConfig};
use millrace_model::base::row;
use millrace_model::catalog::ProjectRecord;
use millrace_model::config::schedule::ScheduleConfig;
use millrace_model::config::subscription::DestinationRef;
use millrace_model::log::command::{CatalogCommand, CatalogUpdate, Expect};
use millrace_model::observe::alarm::{NotifierConfig, SilenceConfig};
use millrace_model::rollout::change::{MemberConfig, MemberName, Membership};
use millrace_model::{
    Catalog, Fault, GroupId, Name, Outcome, PayloadRef, Refusal, Revision, Tables, Timestamp,
    Versioned,
};

use crate::group::GroupState;
use crate::storage::keys;
use crate::storage::memory::MemoryTables;
use changes::MemberPut;

pub(crate) use audit_log::page as audit_log_page;
pub(crate) use partitions::settings_of;
pub(crate) use updates::updates;

/// The catalog in memory. Readers share it, and a change copies it on write.
///
/// Invariants:
/// - The catalog matches the rows, at the group's revision.
/// - Every destination, dead-letter queue and plugin version that a configuration names exists.
/// - Topics form no cycle, and no chain longer than [`millrace_model::limit::TOPIC_HOPS_MAX`].
/// - No topic reaches a queue that feeds it.
/// - Each effective change takes one revision. A put that changes nothing takes none.
#[derive(Debug)]
pub(crate) struct CatalogState {
    catalog: Arc<Catalog>,
    /// No stored update has an older revision. Scans start here, to skip deleted rows.
    updates_from: Revision,
}

/// The context of one catalog command.
struct CatalogEdit<'a> {
    tables: &'a mut dyn Tables,
    state: &'a mut GroupState,
    catalog: &'a mut Arc<Catalog>,
    updates_from: &'a mut Revision,
    /// The number of updates that this command has queued.
    update_count: u32,
    /// `None` when the broker makes the change on its own.
    actor: Option<Actor>,
    /// Says which project file the put comes from. Taken when it is stored with the resource.
    project: Option<Arc<ProjectRecord>>,
    /// Set while a put changes the membership of its resource.
    member_put: Option<MemberPut>,
    /// Set while several writes share the current revision.
    is_revision_fixed: bool,
    /// The actions and resources to audit besides those of the command, if it succeeds.
    audit_notes: Vec<(String, String)>,
}

type ChangeResult = Result<Outcome, Refusal>;

impl CatalogState {
    pub(crate) fn current(&self) -> Arc<Catalog> {
        self.catalog.clone()
    }

    pub(crate) fn layout_version(&self) -> u64 {
        self.catalog.layout.version
    }

    /// Applies a command. A refusal is an outcome, not an error.
    pub(crate) fn change(
        &mut self,
        tables: &mut dyn Tables,
        state: &mut GroupState,
        command: CatalogCommand,
        payloads: &[PayloadRef],
        body: &[u8],
    ) -> Result<Outcome, Fault> {
        let mut edit = CatalogEdit {
            tables,
            state,
            catalog: &mut self.catalog,
            updates_from: &mut self.updates_from,
            update_count: 0,
            actor: None,
            project: None,
            member_put: None,
            is_revision_fixed: false,
            audit_notes: Vec::new(),
        };
        let result = edit.run(command, payloads, body)?;
        edit.append_broker_notes()?;
        assert_eq!(
            self.catalog.revision, state.revision,
            "the catalog has the revision of its group"
        );
        Ok(result.unwrap_or_else(Outcome::Refused))
    }
}

impl CatalogEdit<'_> {
    #[expect(
        clippy::too_many_lines,
        reason = "a table: one arm for each command, and nothing else"
    )]
    fn run(
        &mut self,
        command: CatalogCommand,
        payloads: &[PayloadRef],
        body: &[u8],
    ) -> Result<ChangeResult, Fault> {
        use CatalogCommand as C;
        if let Err(refusal) = self
            .check_account(&command)
            .and_then(|()| self.check_unmanaged(&command))
        {
            return Ok(Err(refusal));
        }

        Ok(match command {
            C::PutTopic {
                name,
                config,
                cause,
                among,
                expect,
            } => {
                let config = MemberConfig::Topic(Box::new(config));
                self.put_alone(
                    &MemberName::new(&name, None),
                    config,
                    &cause,
                    &among,
                    expect,
                )
            }
            C::DeleteTopic {
                name,
                cascade,
                expect,
            } => self.delete_topic_alone(&name, cascade, expect),
            C::PutSubscription {
                topic,
                name,
                config,
                cause,
                expect,
            } => {
                let name = MemberName::new(&topic, Some(&name));
                let config = MemberConfig::Subscription(Box::new(config));
                self.put_alone(&name, config, &cause, &[], expect)
            }
            C::OpenChange(open) => self.open_change(&open),
            C::UpdateChange(update) => self.update_change(&update),
            C::DeleteSubscription {
                topic,
                name,
                expect,
            } => self.delete_subscription_alone(&topic, &name, expect),
            C::ReleaseVersions {
                topic,
                name,
                numbers,
                expect,
            } => self.release_versions(&topic, &name, &numbers, expect),
            C::PutQueue {
                name,
                config,
                group,
                among,
                expect,
            } => self.put_queue(name, config, group, &among, expect),
            C::DeleteQueue { name, expect } => self.delete_queue(&name, expect),
            C::PutPart { digest, offset } => {
                return self.put_part(&digest, offset, component_bytes(payloads, body)?);
            }
            C::PutPlugin { version } => {
                return self.put_plugin(version, component_bytes(payloads, body)?);
            }
            C::DeletePlugin { name, version } => return self.delete_plugin(&name, version),
            C::PutLookup { version, reseals } => {
                let last_part = component_bytes(payloads, body)?;
                return self.put_lookup(version, reseals.as_deref(), last_part);
            }
            C::DeleteLookup { name, version } => return self.delete_lookup(name, version),
            C::Forget { upto } => return self.delete_updates(upto).map(Ok),
            C::RaiseVersion { to } => return self.raise_version(to).map(Ok),
            C::StartAtVersion { to } => return self.start_at_version(to).map(Ok),
            C::SetLayout(layout) => self.set_layout(layout),
            C::Hold { is_on } => Ok(self.set_hold(is_on)),
            C::Scrub(command) => self.scrub(command),
            C::MoveQueue { name, to } => self.move_queue(&name, to),
            C::Move { resources, to } => self.move_all(&resources, to),
            C::RaisePartitions { name, count, among } => {
                self.raise_partitions(&name, count, &among)
            }
            C::EndRaise { queue, count } => Ok(self.end_raise(queue, count)),
            C::Leave { revision } => Ok(self.begin_handover(revision)),
            C::EndMove { revision } => Ok(self.end_move(revision)),
            C::PutSchedule {
                name,
                config,
                expect,
            } => self.put_named(name, config, expect),
            C::DeleteSchedule { name, expect } => {
                self.delete_named::<ScheduleConfig>(&name, expect)
            }
            C::PutLink {
                name,
                config,
                expect,
            } => self.put_link(&name, &config, expect),
            C::DeleteLink { name, expect } => self.delete_link(&name, expect),
            C::PutAlarm {
                name,
                config,
                expect,
            } => self.put_named(name, config, expect),
            C::DeleteAlarm { name, expect } => self.delete_alarm(&name, expect),
            C::NoteAlarm(evaluation) => self.record_evaluation(evaluation),
            C::EndTelling {
                record,
                notifier,
                failure,
            } => Ok(self.end_notification(record, &notifier, failure)),
            C::PutNotifier {
                name,
                config,
                expect,
            } => self.put_named(name, config, expect),
            C::DeleteNotifier { name, expect } => {
                self.delete_named::<NotifierConfig>(&name, expect)
            }
            C::TestNotifier { name } => self.test_notifier(&name),
            C::PutSilence {
                name,
                config,
                expect,
            } => self.put_named(name, config, expect),
            C::DeleteSilence { name, expect } => self.delete_named::<SilenceConfig>(&name, expect),
            C::PutUser {
                name,
                config,
                expect,
            } => self.put_named(name, config, expect),
            C::DeleteUser { name, expect } => self.delete_user(&name, expect),
            C::PutTeam {
                name,
                config,
                expect,
            } => self.put_named(name, config, expect),
            C::DeleteTeam { name, expect } => self.delete_named::<TeamConfig>(&name, expect),
            C::PutPolicy {
                name,
                config,
                expect,
            } => self.put_named(name, config, expect),
            C::DeletePolicy { name, expect } => self.delete_named::<PolicyConfig>(&name, expect),
            C::PutAccount {
                name,
                config,
                expect,
            } => self.put_account(&name, config, expect),
            C::DeleteAccount { name, expect } => self.delete_account(&name, expect),
            C::PutCollaborator {
                name,
                config,
                expect,
            } => self.put_named(name, config, expect),
            C::DeleteCollaborator { name, expect } => {
                self.delete_named::<CollaboratorConfig>(&name, expect)
            }
            C::PutResourcePolicy { of, config, expect } => {
                self.put_resource_policy(&of, config, expect)
            }
            C::DeleteResourcePolicy { of, expect } => self.delete_resource_policy(&of, expect),
            C::AddKey {
                user,
                digest,
                config,
            } => self.add_key(user, digest, config),
            C::DeleteKey { user, key } => self.delete_key(&user, key),
            C::Before { deadline, command } if self.at() > deadline => {
                Err(self.deadline_refusal(&command))
            }
            C::Before { command, .. } => return self.run(*command, payloads, body),
            C::ForProject { record, command } => {
                self.project = Some(Arc::new(record));
                return self.run(*command, payloads, body);
            }
            C::By { actor, command } => return self.run_by(actor, *command, payloads, body),
            C::Note {
                actor,
                action,
                resource,
            } => {
                self.append_audit_record(actor, action, resource)?;
                Ok(Outcome::Adopted(self.state.revision))
            }
            C::NoteErasure(note) => {
                self.note_erasure(*note)?;
                Ok(Outcome::Adopted(self.state.revision))
            }
            C::NoteRedo(note) => {
                self.note_redo(*note)?;
                Ok(Outcome::Adopted(self.state.revision))
            }
        })
    }

    /// Runs `changes` on a copy first, so that nothing is written if any of them is refused.
    fn atomically(
        &mut self,
        changes: impl Fn(&mut CatalogEdit<'_>) -> ChangeResult,
    ) -> ChangeResult {
        changes(&mut CatalogEdit {
            tables: &mut MemoryTables::default(),
            state: &mut self.state.clone(),
            catalog: &mut Arc::clone(self.catalog),
            updates_from: &mut Revision(0),
            update_count: 0,
            actor: None,
            project: self.project.clone(),
            member_put: None,
            is_revision_fixed: false,
            audit_notes: Vec::new(),
        })?;
        changes(self)
    }

    /// Returns the membership that a resource has after a put.
    fn next_membership(&self, before: Option<&Arc<Membership>>) -> Option<Arc<Membership>> {
        match &self.member_put {
            Some(put) => put.membership.clone(),
            None => before.cloned(),
        }
    }

    /// Returns whether a put restores an earlier configuration. See [`MemberPut`].
    fn is_restoring(&self) -> bool {
        self.member_put.as_ref().is_some_and(|put| put.is_restored)
    }

    /// Starts the next revision, unless the current one is fixed.
    fn start_revision(&mut self) -> Revision {
        self.state.revision.0 += u64::from(!self.is_revision_fixed);
        let revision = self.state.revision;
        Arc::make_mut(self.catalog).revision = revision;
        revision
    }

    /// Queues an update for a data group, at the current revision.
    fn push_update(&mut self, group: GroupId, change: CatalogUpdate) {
        let key = keys::update(self.state.revision, self.update_count);
        self.update_count += 1;
        let update = updates::Update { group, change };
        self.tables.insert(&key, row::encode_json(&update));
    }

    fn at(&self) -> Timestamp {
        self.state.time
    }

    /// Returns whether a put of `config` would change nothing.
    fn is_unchanged<C: Eq>(&mut self, before: &Versioned<C>, config: &C) -> bool {
        // Drop a project record that is already stored. Otherwise it would pass from an unchanged
        // link to the link's subscription, which is put next.
        self.project
            .take_if(|project| before.project.as_ref() == Some(project));
        self.project.is_none() && self.member_put.is_none() && before.config == *config
    }

    /// Starts a revision, and returns `config` as the successor of `before`.
    fn next_version<C>(&mut self, before: Option<&Versioned<C>>, config: C) -> Versioned<C> {
        let at = self.at();
        // A built-in resource has version 0, and no creation time to keep.
        let before = before.filter(|before| before.version > Revision(0));
        Versioned {
            version: self.start_revision(),
            created_at: before.map_or(at, |before| before.created_at),
            updated_at: at,
            config,
            project: self.project.take().or_else(|| before?.project.clone()),
        }
    }
}

/// Checks a precondition against `current`, the version of the resource if it exists.
fn check_precondition(expect: Expect, current: Option<Revision>) -> Result<(), Refusal> {
    let is_met = match expect {
        Expect::Any => true,
        Expect::Absent | Expect::Unlike => current.is_none(),
        Expect::Present => current.is_some(),
        Expect::Version(version) => current == Some(version),
    };
    if is_met {
        Ok(())
    } else {
        Err(Refusal::PreconditionFailed(current))
    }
}

/// Refuses another resource if `count` has reached `max`.
fn check_limit(what: &str, count: usize, max: usize) -> Result<(), Refusal> {
    if count < max {
        Ok(())
    } else {
        Err(Refusal::LimitReached(what.to_owned(), max as u64))
    }
}

/// Returns the component bytes that came with a command.
fn component_bytes<'a>(payloads: &[PayloadRef], body: &'a [u8]) -> Result<&'a [u8], Fault> {
    let bytes = payloads.first().and_then(|payload| {
        let from = payload.offset as usize;
        body.get(from..from + payload.len as usize)
    });
    bytes.ok_or_else(|| Fault::new("add a plugin version", "its component did not come with it"))
}

/// Formats a subscription's name with its topic, for error messages.
fn qualified_name(topic: &Name, name: &Name) -> String {
    format!("{topic}/{name}")
}

/// Refuses a reference to a missing topic or queue.
fn check_exists(catalog: &Catalog, to: DestinationRef<'_>) -> Result<(), Refusal> {
    match to {
        DestinationRef::Queue(name) if !catalog.queues.contains_key(name) => {
            Err(Refusal::QueueNotFound(name.into()))
        }
        DestinationRef::Topic(name) if !catalog.topics.contains_key(name) => {
            Err(Refusal::TopicNotFound(name.to_string()))
        }
        _ => Ok(()),
    }
}
