//! Writes the counts of a redo to the broker's log, the audit log and the change.

use std::collections::BTreeMap;

use millrace_model::auth::access::AccessRequest;
use millrace_model::auth::audit::{Actor, QueueCounts};
use millrace_model::log::command::{CatalogCommand, RedoNote};
use millrace_model::rollout::change::MemberName;
use millrace_model::{Account, Command, Feature, GroupId, Name, Proposal, limit};

use super::scope::Scope;
use super::step::Step;
use crate::auth::access::Action;
use crate::{Principal, Rollout};

pub(super) struct Recorder {
    actor: Actor,
    /// The subscription that stands for the whole redo; `None` if the caller is not audited.
    audited: Option<MemberName>,
}

impl Recorder {
    pub(super) fn new(
        rollout: Rollout<'_>,
        principal: Principal,
        audited: Option<MemberName>,
    ) -> Self {
        Self {
            actor: rollout.auth().actor(principal),
            audited: audited.filter(|_| principal.is_audited()),
        }
    }

    /// Records the corrections of a step. They are made, so a failure here is only logged.
    pub(super) async fn record(&self, rollout: Rollout<'_>, scope: &Scope, step: &Step<'_>) {
        let change = scope.change().map(|change| change.number);
        let mut by_author = BTreeMap::<_, Vec<_>>::new();
        for row in &step.results.queues {
            if row.sent == 0 && row.retracted == 0 {
                continue;
            }
            tracing::info!(
                account = %scope.account,
                change,
                user = self.actor.user.as_ref().map(Name::as_str),
                queue = row.queue,
                sent = row.sent,
                retracted = row.retracted,
                "a redo has corrected a queue"
            );
            let audited = self.resource(scope, step.authors.get(&row.queue).copied());
            by_author.entry(audited).or_default().push(QueueCounts {
                queue: row.queue.clone(),
                sent: row.sent,
                retracted: row.retracted,
            });
        }

        let log = rollout.context.log();
        if !log.catalog().has(Feature::Repairs) {
            return;
        }
        let notes = by_author.iter().flat_map(|(audited, queues)| {
            queues
                .chunks(limit::REDONE_QUEUES_MAX)
                .map(|queues| RedoNote {
                    actor: self.actor.clone(),
                    account: scope.account,
                    change,
                    audited: audited.clone(),
                    queues: queues.to_vec(),
                    is_resend: false,
                })
        });
        let commits = notes.map(async |note| {
            let command = Command::from(CatalogCommand::NoteRedo(Box::new(note)));
            if let Err(error) = log.commit(GroupId::CATALOG, Proposal::bare(command)).await {
                tracing::warn!(%error, "the audit log may lack these counts of a redo");
            }
        });
        futures::future::join_all(Vec::from_iter(commits)).await;
    }

    /// Names the subscription under which the audit log has the corrections of `author`.
    fn resource(&self, scope: &Scope, author: Option<usize>) -> Option<String> {
        let whole = self.audited.as_ref()?;
        let own = author.map(|index| scope.history.timelines[index].name.short());
        let name = own.as_ref().unwrap_or(whole);

        let access = AccessRequest::new(Action::Redrive, name.resource());
        Some(
            access
                .within(scope.account)
                .read_by(Account::DEFAULT)
                .resource_text(),
        )
    }
}
