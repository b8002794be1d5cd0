//! Evaluates the policies of a user or key in a catalog.

use std::iter::once;
use std::sync::{Arc, LazyLock};

use millrace_model::auth::access::{
    AccessRequest, Action, PolicyConfig, Requester, allows, decide, decide_across, shipped,
};
use millrace_model::auth::user::{CollaboratorConfig, Key};
use millrace_model::catalog::{Collaborator, User};
use millrace_model::{Account, Catalog, Name};

/// The user of this name, unless the user or the user's account is disabled.
pub(crate) fn enabled<'t>(catalog: &'t Catalog, name: &Name) -> Option<&'t Arc<User>> {
    let user = catalog.users.get(name)?;
    let account = catalog.account(name.account().unwrap_or_default());
    let is_disabled = user.settings.config.disabled || account.is_some_and(|it| it.disabled);
    (!is_disabled).then_some(user)
}

/// The decision of the account that has a thing, about a user of another account.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ForeignDecision {
    /// That account's policies are evaluated.
    IsAsked,
    /// That account is assumed to agree.
    Agrees,
    /// Every account is assumed to allow it, so only an explicit deny refuses.
    Invites,
}

impl ForeignDecision {
    /// The policy that is assumed beside the real ones.
    fn assumed<'p>(self) -> Option<&'p PolicyConfig> {
        (self == Self::Invites).then(|| &shipped()[ALL.as_str()])
    }
}

/// Whether the user of a key may do something with it: a restriction takes away, and never gives.
pub(crate) fn may(
    catalog: &Catalog,
    key: &Key,
    access: &AccessRequest<'_>,
    there: ForeignDecision,
) -> bool {
    let home = key.user.account().unwrap_or_default();
    let restriction = &key.config.restriction;
    let is_allowed =
        |it: &PolicyConfig| allows(once(it).chain(there.assumed()), &access.read_by(home));
    if !restriction.as_ref().is_none_or(is_allowed) {
        return false;
    }
    let user = catalog.users.get(&key.user);
    user.is_some_and(|user| may_user(catalog, user, access, there))
}

/// The user of an account who may do everything there, except in the default account: there those
/// who have the node's own token may.
const ROOT: &str = "root";

/// Whether a user may do something. The names of `catalog` are full ones.
pub(crate) fn may_user(
    catalog: &Catalog,
    user: &User,
    access: &AccessRequest<'_>,
    there: ForeignDecision,
) -> bool {
    let (account, name) = Account::split(user.name.as_str());
    let requester = Requester::User {
        account: account.unwrap_or_default(),
        name,
        teams: &user.settings.config.teams,
    };
    if account.is_none() || name != ROOT {
        let policies = catalog.policies_of(&user.settings.config);
        return may_by(catalog, requester, policies, access, there);
    }
    // A policy of a queue or topic cannot lock everybody out of it.
    let opens = matches!(
        access.action,
        Action::Get | Action::PutPolicy | Action::Delete
    );
    let is_own = account == Some(access.owner) && catalog.policy_for(access).is_some();
    opens && is_own || may_by(catalog, requester, [&*ALL].into_iter(), access, there)
}

/// The policy that allows everything.
static ALL: LazyLock<Name> =
    LazyLock::new(|| Name::new("administrator").expect("letters are a name"));

/// Whether somebody with these policies may do something: they count beside the policy of the queue
/// or topic. In another account they are not enough: that must allow it, too.
pub(crate) fn may_by<'a>(
    catalog: &Catalog,
    requester: Requester<'_>,
    policies: impl Iterator<Item = &'a Name>,
    access: &AccessRequest<'_>,
    there: ForeignDecision,
) -> bool {
    let named = |name: &Name| policy(catalog, name.as_str());
    let policies = policies.filter_map(named).chain(there.assumed());
    let own = catalog.policy_for(access);
    if requester.account() == access.owner {
        return decide(requester, policies, own, access);
    }
    if there == ForeignDecision::Agrees {
        return allows(policies, &access.read_by(requester.account()));
    }
    if catalog.account(access.owner).is_some_and(|it| it.disabled) {
        return false;
    }
    let entry = collaborator(catalog, requester, access.owner);
    let entry = entry.map(|entry| &entry.settings.config.0);
    if entry.is_some_and(|entry| entry.disabled) {
        return false;
    }
    let requester = match requester {
        Requester::User { account, name, .. } => Requester::User {
            account,
            name,
            teams: entry.map_or(&[], |entry| &entry.teams),
        },
        other => other,
    };
    let here = entry
        .into_iter()
        .flat_map(|entry| catalog.policies_of(entry));
    let here = here.filter_map(named).chain(there.assumed());
    decide_across(requester, policies, here, own, access)
}

/// What an account says of a user of another one.
fn collaborator<'t>(
    catalog: &'t Catalog,
    requester: Requester<'_>,
    owner: Account,
) -> Option<&'t Arc<Collaborator>> {
    let Requester::User { account, name, .. } = requester else {
        return None;
    };
    let name = CollaboratorConfig::name_of(account, name);
    catalog.collaborators.get(&*owner.full(&name))
}

/// The policy of this name: one that every broker has, or one of the catalog.
fn policy<'t>(catalog: &'t Catalog, name: &str) -> Option<&'t PolicyConfig> {
    let own = || Some(&catalog.policies.get(name)?.settings.config);
    shipped().get(name).or_else(own)
}
