//! The catalog (group 0): topics, subscriptions, queues and plugin versions.

mod account;
mod alarm;
mod audit;
mod audit_log;
mod commands;
mod component;
mod cursor;
mod deployment;
pub(crate) mod format;
mod hold;
pub(crate) mod layout;
mod link;
mod load;
mod named;
mod partitions;
mod placement;
mod plugin;
mod queue;
mod queue_move;
mod resource_policy;
mod schedule;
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
use millrace_model::log::command::{CatalogCommand, Change, Expect};
use millrace_model::observe::alarm::{NotifierConfig, SilenceConfig};
use millrace_model::{
    Catalog, Fault, GroupId, Name, Outcome, PayloadRef, Refusal, Revision, Tables, Timestamp,
    Versioned,
};

use crate::group::State;
use crate::storage::keys;

pub(crate) use audit_log::page as trail;
pub(crate) use partitions::settings_of;
pub(crate) use updates::news;

/// The catalog in memory: one catalog that everybody shares until it changes.
///
/// Invariants:
/// - The catalog is what the rows say, at the revision of the state.
/// - Everything that configuration refers to exists: destinations, dead-letter queues and plugin
///   versions.
/// - Topics form no cycle, and no chain of them is longer than
///   [`millrace_model::limit::TOPIC_HOPS_MAX`].
/// - Every effective change is one revision; a confirmation is none.
#[derive(Debug)]
pub(crate) struct CatalogState {
    catalog: Arc<Catalog>,
    /// No news is older. Only a hint, which keeps scans off the tombstones of forgotten news.
    news_from: Revision,
}

/// What a change of the catalog works on.
struct Changing<'a> {
    tables: &'a mut dyn Tables,
    state: &'a mut State,
    catalog: &'a mut Arc<Catalog>,
    news_from: &'a mut Revision,
    /// News of this revision so far.
    news: u32,
    /// Who asked for the change; `None` when the broker makes it by itself.
    actor: Option<Actor>,
    /// The project record that the put stores, until it has.
    project: Option<Arc<ProjectRecord>>,
}

/// The result of a change: refused, or done.
type Changed = Result<Outcome, Refusal>;

impl CatalogState {
    pub(crate) fn current(&self) -> Arc<Catalog> {
        self.catalog.clone()
    }

    pub(crate) fn layout_version(&self) -> u64 {
        self.catalog.layout.version
    }

    /// Applies one change.
    pub(crate) fn change(
        &mut self,
        (tables, state): (&mut dyn Tables, &mut State),
        command: CatalogCommand,
        places: &[PayloadRef],
        body: &[u8],
    ) -> Result<Outcome, Fault> {
        let mut change = Changing {
            tables,
            state,
            catalog: &mut self.catalog,
            news_from: &mut self.news_from,
            news: 0,
            actor: None,
            project: None,
        };
        let changed = change.run(command, places, body)?;
        assert_eq!(
            self.catalog.revision, state.revision,
            "the catalog stands at the revision of the group"
        );
        Ok(changed.unwrap_or_else(Outcome::Refused))
    }
}

impl Changing<'_> {
    #[expect(
        clippy::too_many_lines,
        reason = "a table: one arm for each command, and nothing else"
    )]
    fn run(
        &mut self,
        command: CatalogCommand,
        places: &[PayloadRef],
        body: &[u8],
    ) -> Result<Changed, Fault> {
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
            } => self.put_topic(&name, (config, cause), &among, expect),
            C::DeleteTopic {
                name,
                cascade,
                expect,
            } => self.delete_topic(&name, cascade, expect),
            C::PutSubscription {
                topic,
                name,
                config,
                cause,
                expect,
            } => self.put_subscription(&topic, &name, (config, cause), expect),
            C::DeleteSubscription {
                topic,
                name,
                expect,
            } => self.delete_subscription(&topic, &name, expect),
            C::ReleaseVersions {
                topic,
                name,
                numbers,
                expect,
            } => self.release_versions((&topic, &name), &numbers, expect),
            C::PutQueue {
                name,
                config,
                group,
                among,
                expect,
            } => self.put_queue(name, config, (group, &among), expect),
            C::DeleteQueue { name, expect } => self.delete_queue(&name, expect),
            C::PutPart { digest, offset } => {
                return self.put_part(&digest, offset, payload(places, body)?);
            }
            C::PutPlugin { version } => return self.put_plugin(version, payload(places, body)?),
            C::DeletePlugin { name, version } => return self.delete_plugin(&name, version),
            C::Forget { upto } => return self.forget(upto).map(Ok),
            C::RaiseVersion { to } => return self.raise_version(to).map(Ok),
            C::StartAtVersion { to } => return self.start_at_version(to).map(Ok),
            C::SetLayout(layout) => self.set_layout(layout),
            C::Hold { is_on } => Ok(self.hold(is_on)),
            C::MoveQueue { name, to } => self.move_queue(&name, to),
            C::Move { resources, to } => self.move_all(&resources, to),
            C::RaisePartitions { name, count, among } => {
                self.raise_partitions(&name, count, &among)
            }
            C::EndRaise { queue, count } => Ok(self.end_raise(queue, count)),
            C::Leave { revision } => Ok(self.leave(revision)),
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
            C::NoteAlarm(note) => self.note_alarm(note),
            C::EndTelling {
                record,
                notifier,
                failure,
            } => Ok(self.end_telling(record, &notifier, failure)),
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
            C::Before { deadline, command } if self.at() > deadline => Err(self.too_late(&command)),
            C::Before { command, .. } => return self.run(*command, places, body),
            C::ForProject { record, command } => {
                self.project = Some(Arc::new(record));
                return self.run(*command, places, body);
            }
            C::By { actor, command } => return self.run_by(actor, *command, places, body),
            C::Note {
                actor,
                action,
                resource,
            } => return self.note(actor, (action, resource)).map(Ok),
        })
    }

    /// Begins an effective change: the next revision.
    fn revise(&mut self) -> Revision {
        self.state.revision.0 += 1;
        let revision = self.state.revision;
        Arc::make_mut(self.catalog).revision = revision;
        revision
    }

    /// Adds a change to the news for a data group, under the present revision.
    fn tell(&mut self, group: GroupId, change: Change) {
        let key = keys::news(self.state.revision, self.news);
        self.news += 1;
        let news = updates::News { group, change };
        self.tables.insert(&key, row::encode_json(&news));
    }

    fn at(&self) -> Timestamp {
        self.state.at
    }

    /// Whether a put of `config` leaves a resource as it is.
    fn is_unchanged<C: Eq>(&mut self, before: &Versioned<C>, config: &C) -> bool {
        // A link's parts are put after the link, and must not get its record.
        self.project
            .take_if(|it| before.project.as_ref() == Some(it));
        self.project.is_none() && before.config == *config
    }

    /// Configuration at the revision that begins now, in place of `before`.
    fn versioned<C>(&mut self, before: Option<&Versioned<C>>, config: C) -> Versioned<C> {
        let at = self.at();
        // A built-in thing has version 0, and no time of creation to keep.
        let before = before.filter(|before| before.version > Revision(0));
        Versioned {
            version: self.revise(),
            created_at: before.map_or(at, |before| before.created_at),
            updated_at: at,
            config,
            project: self.project.take().or_else(|| before?.project.clone()),
        }
    }
}

/// Whether `present`, the version of the thing if it exists, is as expected.
fn check(expect: Expect, present: Option<Revision>) -> Result<(), Refusal> {
    let holds = match expect {
        Expect::Any => true,
        Expect::Absent | Expect::Unlike => present.is_none(),
        Expect::Present => present.is_some(),
        Expect::Version(version) => present == Some(version),
    };
    if holds {
        Ok(())
    } else {
        Err(Refusal::PreconditionFailed(present))
    }
}

/// Whether there may be one more of `what`.
fn limit(what: &str, count: usize, most: usize) -> Result<(), Refusal> {
    if count < most {
        Ok(())
    } else {
        Err(Refusal::LimitReached(what.to_owned(), most as u64))
    }
}

/// The bytes of a component that came with a command.
fn payload<'a>(places: &[PayloadRef], body: &'a [u8]) -> Result<&'a [u8], Fault> {
    let bytes = places.first().and_then(|place| {
        let from = place.offset as usize;
        body.get(from..from + place.len as usize)
    });
    bytes.ok_or_else(|| Fault::new("add a plugin version", "its component did not come with it"))
}

/// How a subscription is called in a message: its name needs its topic.
fn within(topic: &Name, name: &Name) -> String {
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
