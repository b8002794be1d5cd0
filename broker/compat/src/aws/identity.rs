//! STS `GetCallerIdentity`, which many SDKs and tools call first.

use serde_json::json;

use super::action::{Action, Output};
use super::call::Call;
use super::fault::Fault;

pub(crate) const ACTIONS: &[Action] = &[Action {
    name: "sts:GetCallerIdentity",
    run: |call| Box::pin(get_caller_identity(call)),
}];

#[expect(clippy::unused_async, reason = "all actions are async")]
async fn get_caller_identity(call: &Call) -> Result<Output, Fault> {
    let account = &call.settings.account;
    let me = call.auth().me(call.principal);
    let key = me.key.and_then(|key| key.access_key_id());
    let id = key.map_or_else(|| account.clone(), |id| id.to_string());
    let name = me.user.map(|user| format!("user/{}", user.name));
    let name = name.unwrap_or_else(|| "root".to_owned());
    let arn = format!("arn:aws:iam::{account}:{name}");
    let shape = json!({ "UserId": id, "Account": account, "Arn": arn });
    Ok(Output::new(&shape))
}
