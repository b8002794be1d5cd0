//! Stores the last redo of each subscription.

use millrace_model::SubscriptionId;
use millrace_model::rollout::redo::RedoTask;
use serde::{Deserialize, Serialize};

use crate::storage::keys;
use crate::storage::records::{Record, Records};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastRedo(pub(crate) Option<RedoTask>);

impl Record for LastRedo {
    type Id = SubscriptionId;
    const TAG: u8 = keys::REDO;
    const NAME: &str = "a redo";

    fn violation(&self) -> Option<&'static str> {
        let task = self.0.as_ref()?;
        if !(task.from..=task.to + 1).contains(&task.next) {
            return Some("its position is outside its range");
        }
        let has_ended = task.ended_at.is_some();
        (has_ended == task.is_running()).then_some("its end time contradicts its state")
    }
}

impl LastRedo {
    pub(crate) fn running(&self) -> Option<&RedoTask> {
        self.0.as_ref().filter(|task| task.is_running())
    }
}

pub(crate) type Redos = Records<LastRedo>;
