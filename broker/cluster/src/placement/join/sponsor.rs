//! The member's side of a join.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use millrace_model::auth::access::{AccessRequest, Action, Resource};
use millrace_model::auth::audit::Actor;
use millrace_model::log::command::CatalogCommand;
use millrace_model::ports::{ChangeError, MemberChange};
use millrace_model::{Feature, GroupId, Proposal};
use millrace_transport::{Caller, Request, Requests};
use uuid::Uuid;

use super::settings::{self, Details};
use super::{Application, Enrolment};
use crate::group::members::GroupChangeError;
use crate::node::Node;
use crate::peer::message;
use crate::placement::controller::Controller;
use crate::{admin::change, node::request, platform};

/// Largest application, in bytes: enough for the signatures of a thousand tokens and secrets.
const APPLICATION_BYTES_MAX: usize = 64 << 10;

/// Serves the connection of one joining node, which can send nothing but applications.
#[derive(Clone)]
pub(crate) struct JoinHandler {
    node: Arc<Node>,
    controller: Arc<Controller>,
    caller: Caller,
    challenge: Uuid,
}

impl JoinHandler {
    pub(crate) fn new(node: &Arc<Node>, controller: &Arc<Controller>, caller: &Caller) -> Self {
        Self {
            node: Arc::clone(node),
            controller: Arc::clone(controller),
            caller: caller.clone(),
            challenge: platform::uuid(),
        }
    }

    pub(crate) fn challenge(&self) -> Bytes {
        Bytes::copy_from_slice(self.challenge.as_bytes())
    }

    pub(crate) fn take(&self, request: &Request, requests: &mut Requests) -> io::Result<()> {
        if request.body.len() > APPLICATION_BYTES_MAX {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let (application, rest) = message::open(&request.body)?;
        let details = message::open(&rest).ok().map(|(details, _)| details);

        let handler = self.clone();
        requests.spawn(request.id, async move {
            let result = handler.serve(application, details).await;
            if let Err(error) = &result {
                let reason = format!(
                    "a node at {} cannot join: {error}",
                    handler.caller.from.ip()
                );
                if handler.node.membership().should_log(&reason) {
                    tracing::warn!(reason, "rejected a join");
                }
            }
            Ok(vec![message::head(&result)])
        });
        Ok(())
    }

    async fn serve(
        &self,
        application: Application,
        details: Option<Details>,
    ) -> Result<Enrolment, ChangeError> {
        self.authenticate(&application)
            .map_err(|reason| ChangeError::Conflict(reason.to_owned()))?;
        let fresh = request::fresh(&self.node, self.node.meta_route()).await;
        fresh.map_err(|error| ChangeError::Unavailable(error.to_string()))?;
        self.check_formats(&application)?;
        if let Some(details) = details {
            self.check_details(application.node, &details)?;
        }

        let node = match (application.node, application.address) {
            (Some(node), Some(address)) => {
                match change::change_members(&self.node, MemberChange::Add { node, address }).await
                {
                    Ok(()) | Err(GroupChangeError::NothingToDo(_)) => {
                        self.audit(node).await.map(|()| node)?
                    }
                    Err(error) => return Err(error.into()),
                }
            }
            (wanted, _) => self.controller.reserve(wanted).await?,
        };
        let data_groups = self.node.membership().own.data_groups;
        Ok(Enrolment { node, data_groups })
    }

    /// Refuses a new node with the address of a member, or with different settings. The error
    /// variant signals to [`super::must_join`] that the node is not a founder of this cluster.
    fn check_details(&self, node: Option<u64>, details: &Details) -> Result<(), ChangeError> {
        let members = self.node.membership().members.get();
        if node.is_some_and(|node| members.contains_key(&node)) {
            return Ok(());
        }
        if let Some((twin, _)) = members
            .iter()
            .find(|(_, member)| member.address == details.address)
        {
            return Err(ChangeError::Unreachable(format!(
                "node {twin} is a member at {}: if it has lost its data, run `millrace cluster \
                 remove {twin}` first",
                details.address
            )));
        }

        let local = self.node.options().shared_settings.as_deref();
        let mismatch = details.mismatch(&settings::sign(local, self.challenge.as_bytes()));
        mismatch.map_or(Ok(()), |reason| Err(ChangeError::Unreachable(reason)))
    }

    async fn audit(&self, node: u64) -> Result<(), ChangeError> {
        let access = AccessRequest::new(Action::AddMember, Resource::Cluster);
        let note = CatalogCommand::Note {
            actor: Actor {
                is_operator: self.node.options().credentials.is_some(),
                from: Some(self.caller.from.ip()),
                via: Some(format!("join of node {node}")),
                ..Actor::default()
            },
            action: access.action_text(),
            resource: access.resource_text(),
        };
        let noted =
            request::commit(&self.node, GroupId::CATALOG, Proposal::bare(note.into())).await;
        noted
            .map(drop)
            .map_err(|error| ChangeError::Unavailable(error.to_string()))
    }

    fn authenticate(&self, application: &Application) -> Result<(), &'static str> {
        let options = self.node.options();
        match (&self.caller.nodes, application.node) {
            (Some(certified), Some(node)) if certified.contains(&node) => {}
            (Some(_), _) => return Err("the certificate is for another node"),
            // This applies even while members may still connect without encryption.
            (None, _) if options.encryption.guard.is_some() => {
                return Err("the cluster requires --peer-cert, --peer-key and --peer-ca");
            }
            (None, _) => {}
        }

        let Some(credentials) = &options.credentials else {
            return Ok(());
        };

        // `Hash` compares in constant time.
        let mut expected = credentials
            .sign(self.challenge.as_bytes())
            .into_iter()
            .map(blake3::Hash::from);
        if expected.any(|expected| {
            application
                .signatures
                .iter()
                .any(|signature| expected == *signature)
        }) {
            return Ok(());
        }
        Err("the node needs one of the cluster's tokens in --operator-tokens")
    }

    fn check_formats(&self, application: &Application) -> Result<(), ChangeError> {
        let version = self.node.catalog().version;
        let supported = application.format_version_max;
        if !version.has(Feature::Layout) {
            // A cluster that has just formed raises its format within moments.
            return Err(ChangeError::Unavailable(format!(
                "the cluster is at format {version}: finish its upgrade, or use \
                 `millrace cluster add`"
            )));
        }
        if supported < version {
            return Err(ChangeError::Conflict(format!(
                "the cluster is at format {version}, and the node supports up to {supported}: \
                 start a newer broker"
            )));
        }
        Ok(())
    }
}
