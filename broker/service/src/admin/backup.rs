//! Backups of the whole cluster.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use millrace_model::Unavailable;
use millrace_model::ports::Pieces;
use tokio::sync::OwnedSemaphorePermit;

use crate::auth::AuthState;
use crate::auth::access::{Action, Resource};
use crate::context::part::OwnedPart;
use crate::{Admin, Principal, ServiceError};

/// A backup on its way. Dropping it ends it.
pub struct Backup {
    auth: OwnedPart<AuthState>,
    principal: Principal,
    pieces: Box<dyn Pieces>,
    _turn: OwnedSemaphorePermit,
}

impl Backup {
    /// The next piece; `None` behind the last one.
    ///
    /// # Errors
    /// A storage fault, or the caller has lost the right: the backup is not complete, and nothing
    /// follows.
    pub async fn next(&mut self) -> Option<Result<Bytes, ServiceError>> {
        let piece = self.pieces.next().await?;
        let allowed = self
            .auth
            .part()
            .authorize(self.principal, Action::Backup, Resource::Cluster)
            .await;
        Some(allowed.and_then(|()| piece.map_err(|fault| Unavailable::Fault(fault).into())))
    }
}

impl fmt::Debug for Backup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Backup").finish_non_exhaustive()
    }
}

impl Admin<'_> {
    /// Takes a backup of the cluster as it is now. The log cannot be reused while a backup reads
    /// it, so a node sends one at a time.
    ///
    /// # Errors
    /// `forbidden`, `overloaded` while another one is sent, or an availability error.
    pub async fn backup(self, principal: Principal) -> Result<Backup, ServiceError> {
        self.auth()
            .authorize(principal, Action::Backup, Resource::Cluster)
            .await?;
        let busy = "this node is already sending a backup: retry when it has finished";
        let turn = Arc::clone(&self.state.backups).try_acquire_owned();
        let turn = turn.map_err(|_| ServiceError::Overloaded(busy))?;
        self.auth()
            .audit(principal, Action::Backup, Resource::Cluster)
            .await?;
        Ok(Backup {
            auth: self.auth().owned(),
            principal,
            pieces: self.state.cluster.backup().await?,
            _turn: turn,
        })
    }
}
