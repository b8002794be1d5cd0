//! Tells the groups the real time, after a wrong clock was corrected.

use std::collections::BTreeMap;

use millrace_model::admin::health::Condition;
use millrace_model::log::command::{CatalogCommand, SyncTime};
use millrace_model::ports::ChangeError;
use millrace_model::{Feature, GroupId, Proposal};

use crate::auth::access::{Action, Resource};
use crate::base::feature::check_feature;
use crate::{Admin, Principal, ServiceError};

impl Admin<'_> {
    /// Makes each group record its offset from real time, and returns the offsets in milliseconds.
    /// Like the end of a hold, it is for whoever may take backups.
    ///
    /// # Errors
    /// `forbidden`, `cluster_conflict` while a clock is wrong, or an availability error.
    pub async fn sync_time(
        self,
        principal: Principal,
    ) -> Result<BTreeMap<GroupId, i64>, ServiceError> {
        self.auth()
            .authorize(principal, Action::Backup, Resource::Cluster)
            .await?;
        let context = self.context.unscoped();
        check_feature(
            &*context.fresh().await?,
            Feature::TimeSync,
            "a sync of the time",
        )?;

        let status = self.state.cluster.cluster_status().await;
        let mut symptoms = status.health.symptoms(status.node).iter();
        if let Some(symptom) = symptoms.find(|symptom| {
            matches!(
                symptom.condition,
                Condition::WrongClock | Condition::ClockInDoubt
            )
        }) {
            let reason = format!("{}: correct the clocks first", symptom.text);
            return Err(ChangeError::Conflict(reason).into());
        }

        let note = CatalogCommand::Note {
            actor: self.auth().actor(principal),
            action: "cluster:sync_time".to_owned(),
            resource: "cluster".to_owned(),
        };
        context
            .commit_any(GroupId::CATALOG, Proposal::bare(note.into()), |_| Some(()))
            .await??;

        let mut offsets_ms = BTreeMap::new();
        for group in &status.groups {
            let real = context.clock().now();
            let offset_ms = context.commit_bare(group.id, SyncTime { real }).await??;
            offsets_ms.insert(group.id, offset_ms);
        }
        Ok(offsets_ms)
    }
}
