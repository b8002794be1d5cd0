//! The field `change` of a topic or subscription.

use millrace_model::rollout::change::{ChangeState, Membership};
use serde::Serialize;
use utoipa::ToSchema;

/// The last change of the resource's routing. Absent once that is promoted and closed, unless the
/// resource is dormant.
#[derive(Serialize, ToSchema)]
#[schema(as = ChangeMembership)]
pub(crate) struct MembershipView<'a> {
    /// The number of the change.
    number: u64,
    /// Its state. While it is `running`, the resource's canary only shows the new side.
    state: ChangeState,
    /// Whether events can still take the side that is not in force.
    open: bool,
    /// The fields in which the sides differ; none if the change adds or removes the resource.
    fields: &'a [String],
}

impl<'a> From<&'a Membership> for MembershipView<'a> {
    fn from(member: &'a Membership) -> Self {
        Self {
            number: member.change,
            state: member.state,
            open: member.is_open(),
            fields: &member.fields,
        }
    }
}
