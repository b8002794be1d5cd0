//! The access requests that policies check for catalog commands.

use super::CatalogCommand;
use crate::auth::access::{AccessRequest, Action, Resource};

impl CatalogCommand {
    /// The action and the resource; `None` for the broker's internal commands, and for those of a
    /// change, which has many resources.
    #[must_use]
    #[expect(clippy::too_many_lines, reason = "a table: one arm for each command")]
    pub fn access_request(&self) -> Option<AccessRequest<'_>> {
        use CatalogCommand as C;
        let (action, resource) = match self {
            C::PutTopic { name, .. } => (Action::Put, Resource::Topic(name.as_str())),
            C::DeleteTopic { name, .. } => (Action::Delete, Resource::Topic(name.as_str())),
            C::PutSubscription { topic, name, .. } => (
                Action::Put,
                Resource::Subscription(topic.as_str(), name.as_str()),
            ),
            C::DeleteSubscription { topic, name, .. } => (
                Action::Delete,
                Resource::Subscription(topic.as_str(), name.as_str()),
            ),
            C::PutQueue { name, .. } => (Action::Put, Resource::Queue(name.as_str())),
            C::DeleteQueue { name, .. } => (Action::Delete, Resource::Queue(name.as_str())),
            C::PutPlugin { version } => (Action::Put, Resource::Plugin(version.name.as_str())),
            C::DeletePlugin { name, .. } => (Action::Delete, Resource::Plugin(name.as_str())),
            C::PutLookup { version, .. } => (Action::Put, Resource::Lookup(version.name.as_str())),
            C::DeleteLookup { name, .. } => (Action::Delete, Resource::Lookup(name.as_str())),
            C::MoveQueue { name, .. } => (Action::MoveQueue, Resource::Queue(name.as_str())),
            C::Move { resources, .. } => (Action::MoveQueue, resources.first()?.resource()),
            C::PutSchedule { name, .. } => (Action::Put, Resource::Schedule(name.as_str())),
            C::DeleteSchedule { name, .. } => (Action::Delete, Resource::Schedule(name.as_str())),
            C::PutLink { name, .. } => (Action::Put, Resource::Link(name.as_str())),
            C::DeleteLink { name, .. } => (Action::Delete, Resource::Link(name.as_str())),
            C::PutAlarm { name, .. } => (Action::Put, Resource::Alarm(name.as_str())),
            C::DeleteAlarm { name, .. } => (Action::Delete, Resource::Alarm(name.as_str())),
            C::PutNotifier { name, .. } => (Action::Put, Resource::Notifier(name.as_str())),
            C::DeleteNotifier { name, .. } => (Action::Delete, Resource::Notifier(name.as_str())),
            C::TestNotifier { name } => (Action::Check, Resource::Notifier(name.as_str())),
            C::PutSilence { name, .. } => (Action::Put, Resource::Silence(name.as_str())),
            C::DeleteSilence { name, .. } => (Action::Delete, Resource::Silence(name.as_str())),
            C::PutUser { name, .. } => (Action::Put, Resource::User(name.as_str())),
            C::DeleteUser { name, .. } => (Action::Delete, Resource::User(name.as_str())),
            C::PutTeam { name, .. } => (Action::Put, Resource::Team(name.as_str())),
            C::DeleteTeam { name, .. } => (Action::Delete, Resource::Team(name.as_str())),
            C::PutPolicy { name, .. } => (Action::Put, Resource::Policy(name.as_str())),
            C::DeletePolicy { name, .. } => (Action::Delete, Resource::Policy(name.as_str())),
            C::PutResourcePolicy { of, .. } | C::DeleteResourcePolicy { of, .. } => {
                (Action::PutPolicy, of.resource())
            }
            C::PutAccount { name, .. } => (Action::Put, Resource::Account(name.as_str())),
            C::DeleteAccount { name, .. } => (Action::Delete, Resource::Account(name.as_str())),
            C::PutCollaborator { name, .. } => (Action::Put, Resource::Collaborator(name.as_str())),
            C::DeleteCollaborator { name, .. } => {
                (Action::Delete, Resource::Collaborator(name.as_str()))
            }
            C::AddKey { user, .. } => (Action::CreateKey, Resource::User(user.as_str())),
            C::DeleteKey { user, .. } => (Action::DeleteKey, Resource::User(user.as_str())),
            C::Before { command, .. } | C::ForProject { command, .. } => {
                return command.access_request();
            }
            C::Forget { .. }
            | C::PutPart { .. }
            | C::RaiseVersion { .. }
            | C::StartAtVersion { .. }
            | C::SetLayout(_)
            | C::RaisePartitions { .. }
            | C::EndRaise { .. }
            | C::Hold { .. }
            | C::Scrub(_)
            | C::ReleaseVersions { .. }
            | C::NoteAlarm(_)
            | C::EndTelling { .. }
            | C::Leave { .. }
            | C::EndMove { .. }
            | C::OpenChange(_)
            | C::UpdateChange(_)
            | C::By { .. }
            | C::NoteRedo(_)
            | C::NoteErasure(_)
            | C::Note { .. } => return None,
        };
        Some(AccessRequest::new(action, resource))
    }
}
