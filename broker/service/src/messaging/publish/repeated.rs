//! The earlier result of a request with an idempotency key. The group is asked before any check
//! that may decide differently by now: a schema, a plugin, a limit, a full queue.

use millrace_model::{DeduplicationKey, GroupId, KeyScope};

use super::EventResult;
use crate::Messaging;
use crate::context::commit::GroupResult;

impl Messaging<'_> {
    /// The earlier results of a request, one for each event, if `group` remembers them. `has_left`
    /// says that its queue must have left that group.
    pub(crate) async fn earlier_results(
        self,
        group: GroupId,
        scope: KeyScope,
        key: DeduplicationKey,
        has_left: bool,
    ) -> GroupResult<Option<Vec<EventResult>>> {
        let results = self.context.results_of_key(group, scope, key, has_left);
        let result = |results: Vec<_>| results.into_iter().map(EventResult::of).collect();
        Ok(results.await?.map(|results| results.map(result)))
    }
}
