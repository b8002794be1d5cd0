//! STS: tells a client who it is, which SDKs and tools ask first.

use serde_json::json;

use super::action::{Action, Output};
use super::call::Call;
use super::fault::Fault;

/// The actions of STS that the broker knows.
pub(crate) const ACTIONS: &[Action] = &[Action {
    name: "sts:GetCallerIdentity",
    run: |call| Box::pin(caller(call)),
}];

#[expect(clippy::unused_async, reason = "actions wait")]
async fn caller(call: &Call) -> Result<Output, Fault> {
    let account = &call.settings.account;
    let me = call.auth().me(call.principal);
    let key = me.key.and_then(|key| key.access_key_id());
    let id = key.map_or_else(|| account.clone(), |id| id.to_string());
    let name = me.user.map(|user| format!("user/{}", user.name));
    let name = name.unwrap_or_else(|| "root".to_owned());
    let arn = format!("arn:aws:iam::{account}:{name}");
    let shape = json!({ "UserId": id, "Account": account, "Arn": arn });
    Ok(Output::of(&shape))
}
