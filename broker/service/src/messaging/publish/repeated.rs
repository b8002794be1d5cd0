//! The earlier result of a request with an idempotency key. The group is asked before any check
//! that may decide differently by now: a schema, a plugin, a limit, a full queue.

use millrace_model::{Answer, DeduplicationKey, GroupId, KeyScope, Query};

use super::EventResult;
use crate::Service;
use crate::context::commit::Answered;

impl Service {
    /// The earlier results of a request, one for each event, if `group` remembers them. `has_left`
    /// says that its queue must have left that group.
    pub(crate) async fn remembered(
        &self,
        group: GroupId,
        scope: KeyScope,
        key: DeduplicationKey,
        has_left: bool,
    ) -> Answered<Option<Vec<EventResult>>> {
        let question = Query::Remembered {
            scope,
            key,
            has_left,
        };
        let results = self.ask(group, question, |answer| match answer {
            Answer::Remembered(results) => Some(results),
            _ => None,
        });
        let result = |results: Vec<_>| results.into_iter().map(EventResult::of).collect();
        Ok(results.await?.map(|results| results.map(result)))
    }
}
