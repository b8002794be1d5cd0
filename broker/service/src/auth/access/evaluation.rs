//! Decides whether the policies in a catalog allow a request.
//!
//! A request passes up to three layers: the restriction of its key, the policies of its user, and
//! the policies of the account that owns the resource. An explicit deny in any of them refuses it.

use std::iter::once;
use std::sync::{Arc, LazyLock};

use millrace_model::auth::access::{
    AccessRequest, Action, PolicyConfig, Requester, allows, decide, decide_across, shipped,
};
use millrace_model::auth::user::{CollaboratorConfig, Key};
use millrace_model::catalog::{Collaborator, User};
use millrace_model::{Account, Catalog, Name};

/// The name of the user who administers an account. The default account has no such user: it is
/// administered with the node's own token.
const ROOT: &str = "root";

/// The name of the shipped policy that allows everything.
static ADMINISTRATOR: LazyLock<Name> =
    LazyLock::new(|| Name::new("administrator").expect("letters are a name"));

/// Returns the user with this name, unless the user or the user's account is disabled.
pub(crate) fn enabled<'t>(catalog: &'t Catalog, name: &Name) -> Option<&'t Arc<User>> {
    let user = catalog.users.get(name)?;
    let account = name.account().unwrap_or_default();
    if user.settings.config.disabled || is_account_disabled(catalog, account) {
        return None;
    }
    Some(user)
}

/// How to obtain the consent of the account that owns a resource, if the requester is in another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OwnerConsent {
    /// Evaluate the owner's policies. This is the ordinary check of a request.
    Evaluate,
    /// Assume that the owner consents, and evaluate only the requester's own policies.
    AssumeGranted,
    /// Assume that everything is allowed, also within one account, and look only for an explicit
    /// deny.
    AssumeAllGranted,
}

impl OwnerConsent {
    /// Returns the policy that is added to each set of real ones: if only a deny counts, the one
    /// that allows everything.
    fn assumed_policy<'p>(self) -> Option<&'p PolicyConfig> {
        (self == Self::AssumeAllGranted).then(|| &shipped()[ADMINISTRATOR.as_str()])
    }
}

/// Returns whether a request with this key is allowed. Both the key's restriction, if it has one,
/// and the policies of its user must allow it, so a restriction never adds a right.
pub(crate) fn key_is_allowed(
    catalog: &Catalog,
    key: &Key,
    access: &AccessRequest<'_>,
    consent: OwnerConsent,
) -> bool {
    if let Some(restriction) = &key.config.restriction {
        let user_account = key.user.account().unwrap_or_default();
        let policies = once(restriction).chain(consent.assumed_policy());
        if !allows(policies, &access.read_by(user_account)) {
            return false;
        }
    }

    let user = catalog.users.get(&key.user);
    user.is_some_and(|user| may_user(catalog, user, access, consent))
}

/// Returns whether a user's request is allowed. `catalog` must be the whole catalog, whose names
/// include their accounts.
pub(crate) fn may_user(
    catalog: &Catalog,
    user: &User,
    access: &AccessRequest<'_>,
    consent: OwnerConsent,
) -> bool {
    let (account, name) = Account::split(user.name.as_str());
    let requester = Requester::User {
        account: account.unwrap_or_default(),
        name,
        teams: &user.settings.config.teams,
    };

    let is_root = account.is_some() && name == ROOT;
    if !is_root {
        let policy_names = catalog.policies_of(&user.settings.config);
        return policies_allow(catalog, requester, policy_names, access, consent);
    }

    // The policy of a queue or topic can deny requests even to root. So that it cannot lock out
    // the whole account, root may always read the resource, replace its policy, or delete it.
    let can_end_lockout = matches!(
        access.action,
        Action::Get | Action::PutPolicy | Action::Delete
    );
    let is_in_own_account = account == Some(access.owner);
    if can_end_lockout && is_in_own_account && catalog.policy_for(access).is_some() {
        return true;
    }

    policies_allow(catalog, requester, once(&*ADMINISTRATOR), access, consent)
}

/// Returns whether a requester who has the policies `policy_names` may make a request.
///
/// Within one account, an allow in these policies or in the policy of the queue or topic is enough.
/// Across accounts, these policies must allow the request, and the resource's owner must too.
pub(crate) fn policies_allow<'a>(
    catalog: &Catalog,
    requester: Requester<'_>,
    policy_names: impl Iterator<Item = &'a Name>,
    access: &AccessRequest<'_>,
    consent: OwnerConsent,
) -> bool {
    let requester_policies = policy_names
        .filter_map(|name| find_policy(catalog, name))
        .chain(consent.assumed_policy());
    let resource_policy = catalog.policy_for(access);

    if requester.account() == access.owner {
        return decide(requester, requester_policies, resource_policy, access);
    }

    // From here on, the resource belongs to another account.
    if consent == OwnerConsent::AssumeGranted {
        return allows(requester_policies, &access.read_by(requester.account()));
    }
    if is_account_disabled(catalog, access.owner) {
        return false;
    }

    // The owner consents in the resource's policy, or by giving policies to a collaborator.
    let collaborator = find_collaborator(catalog, requester, access.owner)
        .map(|collaborator| &collaborator.settings.config.0);
    if collaborator.is_some_and(|collaborator| collaborator.disabled) {
        return false;
    }
    let collaborator_policies = collaborator
        .into_iter()
        .flat_map(|collaborator| catalog.policies_of(collaborator))
        .filter_map(|name| find_policy(catalog, name))
        .chain(consent.assumed_policy());

    // A team in the resource's policy is one of the owner's, so the user's own teams do not count.
    let visitor = match requester {
        Requester::User { account, name, .. } => Requester::User {
            account,
            name,
            teams: collaborator.map_or(&[], |collaborator| &collaborator.teams),
        },
        other => other,
    };

    decide_across(
        visitor,
        requester_policies,
        collaborator_policies,
        resource_policy,
        access,
    )
}

fn is_account_disabled(catalog: &Catalog, account: Account) -> bool {
    catalog
        .account(account)
        .is_some_and(|config| config.disabled)
}

/// Returns the entry in which the account `owner` gives rights to a user of another account.
fn find_collaborator<'t>(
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

/// Looks up a policy among the shipped ones, and then in the catalog.
fn find_policy<'t>(catalog: &'t Catalog, name: &Name) -> Option<&'t PolicyConfig> {
    if let Some(policy) = shipped().get(name.as_str()) {
        return Some(policy);
    }
    let stored = catalog.policies.get(name.as_str())?;
    Some(&stored.settings.config)
}
