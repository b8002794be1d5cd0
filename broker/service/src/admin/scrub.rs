//! Orders scrubs, and shows how clean the nodes are.

use std::collections::BTreeMap;

use millrace_model::admin::scrub::{DEADLINE_SECONDS, Deadline, NodeScrub, ScrubCommand};
use millrace_model::log::command::CatalogCommand;
use millrace_model::{Feature, GroupId, Proposal, Timestamp};

use crate::auth::access::{Action, Resource};
use crate::base::feature::check_feature;
use crate::{Admin, Principal, ServiceError};

/// What an operator asks for. `off` excludes the others.
#[derive(Clone, Copy, Debug)]
pub struct ScrubRequest {
    /// Scrub now.
    pub now: bool,
    /// From now on, remove deleted bytes within this time.
    pub within_seconds: Option<u64>,
    /// Remove that deadline, and cancel the scrub in progress.
    pub off: bool,
}

/// The scrubs of the cluster.
#[derive(Clone, Debug)]
pub struct ScrubStatus {
    /// The deadline, if scrubs repeat.
    pub within_seconds: Option<u64>,
    /// The time of the last scrub that was ordered and not cancelled.
    pub ordered_at: Option<Timestamp>,
    /// The state of each member.
    pub nodes: BTreeMap<u64, NodeScrub>,
}

impl Admin<'_> {
    /// Shows the setting, and the state of each member.
    ///
    /// # Errors
    /// `forbidden`, or an availability error.
    pub async fn scrubs(self, principal: Principal) -> Result<ScrubStatus, ServiceError> {
        self.auth()
            .authorize(principal, Action::Get, Resource::Cluster)
            .await?;
        self.scrub_status().await
    }

    /// Orders a scrub, or changes the deadline. Like the end of a hold, it is for whoever may take
    /// backups.
    ///
    /// # Errors
    /// `forbidden`, `conflicting_settings`, `out_of_range`, `upgrade_first`, or an availability error.
    pub async fn scrub(
        self,
        principal: Principal,
        request: ScrubRequest,
    ) -> Result<ScrubStatus, ServiceError> {
        self.auth()
            .authorize(principal, Action::Backup, Resource::Cluster)
            .await?;
        let context = self.context.unscoped();
        // A scrub that is dated in the future would wait until then. Stopping stores no time.
        let at = if request.off {
            context.clock().now()
        } else {
            context.trusted_time()?
        };
        let commands = commands(request, at)?;
        check_feature(&*context.fresh().await?, Feature::Scrubs, "a scrub")?;

        for (action, command) in commands {
            let note = CatalogCommand::Note {
                actor: self.auth().actor(principal),
                action: action.to_owned(),
                resource: "cluster".to_owned(),
            };
            for command in [note, CatalogCommand::Scrub(command)] {
                let proposal = Proposal::bare(command.into());
                context
                    .commit_any(GroupId::CATALOG, proposal, |_| Some(()))
                    .await??;
            }
        }
        self.scrub_status().await
    }

    async fn scrub_status(self) -> Result<ScrubStatus, ServiceError> {
        let context = self.context.unscoped();
        let scrubs = &context.fresh().await?.scrubs;
        let status = context.log().status();
        Ok(ScrubStatus {
            within_seconds: scrubs.deadline.map(|deadline| deadline.seconds),
            ordered_at: scrubs.cut.map(|cut| cut.at),
            nodes: status.scrubs(scrubs, context.clock().now()),
        })
    }
}

/// Returns the commands for a request, each with its action in the audit log.
fn commands(
    request: ScrubRequest,
    at: Timestamp,
) -> Result<Vec<(&'static str, ScrubCommand)>, ServiceError> {
    let mut commands = Vec::new();
    // First, or the deadline would order a scrub of its own.
    if request.now {
        commands.push(("cluster:scrub", ScrubCommand::Start { at }));
    }
    if let Some(seconds) = request.within_seconds {
        let (min, max) = DEADLINE_SECONDS.into_inner();
        ServiceError::check_range("/within_seconds", seconds, min, max)?;
        let deadline = Deadline { seconds, since: at };
        commands.push(("cluster:repeat_scrubs", ScrubCommand::SetDeadline(deadline)));
    }

    if request.off != commands.is_empty() {
        let detail = "set `now`, `within_seconds` or both, or else `off`";
        return Err(ServiceError::problem("", "conflicting_settings", detail));
    }
    if request.off {
        commands.push(("cluster:stop_scrubs", ScrubCommand::Stop));
    }
    Ok(commands)
}
