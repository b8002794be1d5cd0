//! The resend: sends retained events to one queue again, after a consumer's mistake.
//!
//! The record of an event decides whether it is sent (`source`), and the routing in force builds
//! the message (`pairing`, `sender`). The record then names the run (`copies`), so no run sends an
//! event twice, and a client can resume on any node.

mod acks;
mod copies;
mod measure;
mod pairing;
mod position;
mod selection;
mod sender;
mod source;
mod step;

use std::collections::BTreeSet;
use std::sync::Arc;

use millrace_model::auth::access::AccessRequest;
use millrace_model::auth::audit::QueueCounts;
use millrace_model::catalog::{Queue, TopicRoute};
use millrace_model::log::command::{CatalogCommand, RedoNote};
use millrace_model::rollout::change::{AdmissionChoice, ChangeRedo};
use millrace_model::rollout::resend::{ResendRequest, ResendStep};
use millrace_model::{Account, Command, Feature, GroupId, Name, Proposal, Timestamp};

use self::position::{Position, RunId};
pub(super) use self::step::Indexes;
use super::scope::{Scope, Target};
use crate::auth::access::{Action, Resource};
use crate::base::feature::check_feature;
use crate::base::lookup;
use crate::rollout::rehearse::rehearsal::READ_BYTES;
use crate::{Messaging, Principal, Rollout, ServiceError};

/// The refusal for a topic whose name the caller may not know.
const HIDDEN_TOPIC: &str = "this selection needs `topic:peek` on every topic that leads to the \
                            queue: name only your own topics, or select by time";

/// One run of a resend. All names are full names.
struct Run {
    id: RunId,
    request: ResendRequest,
    scope: Scope,
    queue: Arc<Queue>,
    /// The topics whose events it reads.
    topics: Vec<Arc<TopicRoute>>,
}

impl Rollout<'_> {
    /// Takes one step of a resend.
    ///
    /// # Errors
    /// `queue_not_found`, `forbidden`, `upgrade_first`, `account_full`, `overloaded`, a validation
    /// error, or an availability error.
    pub async fn resend(
        self,
        principal: Principal,
        queue: &str,
        request: ResendRequest,
    ) -> Result<ResendStep, ServiceError> {
        let resource = Resource::Queue(queue);
        self.auth()
            .authorize(principal, Action::Redrive, resource)
            .await?;
        selection::check(&request)?;
        let position = request.after.as_deref().map(Position::parse).transpose()?;

        let run = self.open_run(queue, request, position.as_ref()).await?;
        self.authorize_selection(principal, &run).await?;
        let slot = self.state.rehearsals.take(self.context.account())?;
        let after = run.request.after.as_ref();
        let paused =
            after.and_then(|after| self.state.paused.resends.resume(&run.scope.key(after)));

        if !run.request.dry_run {
            self.messaging().check_storage()?;
            // One entry stands for all steps that this node takes in a row.
            if position.is_some() && paused.is_none() {
                self.auth()
                    .audit(principal, Action::Redrive, resource)
                    .await?;
            }
        }
        let note = self.resend_note(principal, queue);

        // In the lane, a step that has begun also ends if the client leaves.
        let context = self.context.isolated(READ_BYTES).unscoped();
        let owned = self.with(&context).owned();
        let work = async move |_: Messaging<'_>| {
            let _slot = slot;
            let rollout = owned.part();
            let Some(position) = position else {
                return Box::pin(run.measure(rollout)).await;
            };

            let indexes = paused.unwrap_or_default();
            let results = Box::pin(run.take_step(rollout, position, indexes)).await?;
            if !run.request.dry_run && results.sent > 0 {
                rollout.record_resend(&run, note, results.sent).await;
            }
            Ok(results)
        };
        let mut results = self.messaging().in_scan_lane(work).await?;

        // A topic on the path can be another team's.
        for gap in &mut results.gaps {
            let is_hidden =
                |name: &mut String| !self.auth().may_get(principal, Resource::Topic(name));
            gap.topic.take_if(is_hidden);
        }
        Ok(results)
    }

    async fn open_run(
        self,
        queue: &str,
        request: ResendRequest,
        position: Option<&Position>,
    ) -> Result<Run, ServiceError> {
        let account = self.context.account();
        let own_catalog = self.context.fresh().await?;
        let name = lookup::queue(&own_catalog, queue)?.name.full(account);
        check_feature(&own_catalog, Feature::History, "a resend")?;

        let catalog = self.context.full_catalog();
        let queue = Arc::clone(lookup::queue(&catalog, name.as_str())?);
        let options = ChangeRedo {
            dry_run: request.dry_run,
            admission: request.admission,
            ..ChangeRedo::default()
        };
        let scope = Scope::new(catalog, account, Target::Queue(name), options, None);
        let topics = selection::topics(&scope, &request)?;

        let selection = selection::fingerprint(queue.id, &request);
        let id = match (position, &request.resume) {
            (Some(position), _) => position.run,
            (None, Some(text)) => RunId::resumed(text, selection)?,
            (None, None) => {
                let now = self.latest_time(&queue, &topics).await?;
                RunId::new(now, self.context.nonce(), selection)
            }
        };
        Ok(Run {
            id,
            request,
            scope,
            queue,
            topics,
        })
    }

    /// Returns a time that no event of the topics, and no ack of the queue, is later than.
    async fn latest_time(
        self,
        queue: &Queue,
        topics: &[Arc<TopicRoute>],
    ) -> Result<Timestamp, ServiceError> {
        let mut groups = BTreeSet::new();
        groups.extend(queue.partitions().map(|partition| partition.group));
        groups.extend(topics.iter().map(|route| route.topic.group));

        let mut latest = Timestamp(0);
        for group in groups {
            latest = latest.max(self.messaging().group_time(group).await?);
        }
        Ok(latest)
    }

    /// Requires `peek` for a selection that shows what events contain, or what became of them.
    async fn authorize_selection(
        self,
        principal: Principal,
        run: &Run,
    ) -> Result<(), ServiceError> {
        let account = run.scope.account;
        if run.ack_times().is_some() {
            let queue = run.queue.name.short(account);
            self.auth()
                .authorize(principal, Action::Peek, Resource::Queue(queue.as_str()))
                .await?;
        }

        // To skip the admission in force would deliver more than the queue gets today.
        let request = &run.request;
        if request.filter.is_some() || request.admission == Some(AdmissionChoice::Skip) {
            for route in &run.topics {
                let topic = route.topic.name.short(account);
                let resource = Resource::Topic(topic.as_str());
                let is_hidden = !self.auth().may_get(principal, resource);
                let result = self.auth().authorize(principal, Action::Peek, resource);
                match result.await {
                    Err(error) if error.code() == "forbidden" && is_hidden => {
                        return Err(ServiceError::problem("", "forbidden", HIDDEN_TOPIC));
                    }
                    result => result?,
                }
            }
        }
        Ok(())
    }

    /// Prepares the audit record of a step, without its count.
    fn resend_note(self, principal: Principal, queue: &str) -> RedoNote {
        let account = self.context.account();
        let access = AccessRequest::new(Action::Redrive, Resource::Queue(queue));
        let resource = access.within(account).read_by(Account::DEFAULT);
        RedoNote {
            actor: self.auth().actor(principal),
            account,
            change: None,
            audited: principal.is_audited().then(|| resource.resource_text()),
            queues: Vec::new(),
            is_resend: true,
        }
    }

    /// Records the messages of a step. They are sent, so a failure here is only logged.
    async fn record_resend(self, run: &Run, mut note: RedoNote, sent: u64) {
        let queue = run.queue.name.short(note.account).to_string();
        tracing::info!(
            account = %note.account,
            user = note.actor.user.as_ref().map(Name::as_str),
            id = %run.id,
            queue,
            sent,
            "a resend has sent messages again"
        );
        if note.audited.is_none() {
            return;
        }

        note.queues.push(QueueCounts {
            queue,
            sent,
            retracted: 0,
        });
        let command = Command::from(CatalogCommand::NoteRedo(Box::new(note)));
        let log = self.context.log();
        if let Err(error) = log.commit(GroupId::CATALOG, Proposal::bare(command)).await {
            tracing::warn!(%error, "the audit log may lack this count of a resend");
        }
    }
}
