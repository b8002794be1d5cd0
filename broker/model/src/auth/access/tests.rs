//! Compares decisions with a simple reference implementation, which uses only strings and the two
//! tables of `docs/operate/security.md`.

use proptest::prelude::*;
use proptest::sample::select;
use serde_json::json;

use super::{AccessRequest, PolicyConfig, Requester, ResourcePolicyConfig, decide, decide_across};
use crate::base::account::Account;
use crate::base::name::Name;

/// The account that owns the resources.
const OWNER: &str = "111111111111";
const OTHER: &str = "222222222222";

const USERS: &[(&str, &str)] = &[
    (OWNER, "ann"),
    (OWNER, "bob"),
    (OTHER, "ann"),
    (OTHER, "eve"),
];
const ACTIONS: &[(&str, &[&str])] = &[
    ("queue", &["get", "put", "send", "receive"]),
    ("topic", &["get", "publish"]),
];
const NAMES: &[&str] = &["a", "ab", "ba", "b"];

/// A statement: whether it denies, an action, and a resource or principal.
type Said = (bool, &'static str, &'static str);

fn said(about: &'static [&'static str]) -> impl Strategy<Value = Vec<Said>> {
    let actions = [
        "*",
        "queue:*",
        "*:get",
        "queue:get",
        "queue:send",
        "topic:*",
    ];
    let denies = select(vec![false, false, true]);
    let statement = (denies, select(actions.to_vec()), select(about.to_vec()));
    prop::collection::vec(statement, 0..4)
}

const THINGS: &[&str] = &[
    "*",
    "queue/*",
    "queue/a",
    "queue/a*",
    "queue/*b",
    "topic/a",
    "queue/111111111111:*",
    "queue/222222222222:a",
    "topic/111111111111:a*",
];
const PRINCIPALS: &[&str] = &[
    "*",
    "user/ann",
    "user/*",
    "user/222222222222:e*",
    "team/shop",
    "account/222222222222",
    "account/111111111111",
];

fn policy(said: &[Said]) -> PolicyConfig {
    let statements = said.iter().map(|(denies, action, resource)| {
        let effect = if *denies { "deny" } else { "allow" };
        json!({"effect": effect, "actions": [action], "resources": [resource]})
    });
    let statements: Vec<_> = statements.collect();
    serde_json::from_value(json!({ "statements": statements })).expect("a policy")
}

fn resource_policy(said: &[Said]) -> ResourcePolicyConfig {
    let statements = said.iter().map(|(denies, action, whom)| {
        let effect = if *denies { "deny" } else { "allow" };
        json!({"effect": effect, "actions": [action], "principals": [whom]})
    });
    let statements: Vec<_> = statements.collect();
    serde_json::from_value(json!({ "statements": statements })).expect("a policy")
}

/// A statement with full names: `queue/111111111111:a`.
type Full = (bool, &'static str, String);

fn in_full(said: &[Said], account: &str) -> Vec<Full> {
    let full = |what: &str| match what.split_once('/') {
        Some((kind, name)) if kind != "account" && !name.contains(':') => {
            format!("{kind}/{account}:{name}")
        }
        _ => what.to_owned(),
    };
    let all = said.iter();
    all.map(|(denies, action, what)| (*denies, *action, full(what)))
        .collect()
}

/// Whether the text matches a pattern in which `*` stands for any text, by brute force.
fn fits(pattern: &str, text: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else {
        return pattern == text;
    };
    let left = text.strip_prefix(first);
    left.is_some_and(|left| (0..=left.len()).any(|from| fits(rest, &left[from..])))
}

/// The effects of the statements that match an action and one of these targets.
fn found<'s>(
    said: &'s [Full],
    action: &'s str,
    these: &'s [String],
) -> impl Iterator<Item = bool> + 's {
    let about = said.iter().filter(move |(_, actions, what)| {
        fits(actions, action) && these.iter().any(|it| fits(what, it))
    });
    about.map(|(denies, ..)| *denies)
}

fn is_allowed(denials: impl Iterator<Item = bool>) -> bool {
    let all: Vec<_> = denials.collect();
    !all.is_empty() && !all.contains(&true)
}

/// A user's own policies, their policies as a collaborator, and the policy of each resource.
struct Policies {
    home: Vec<Said>,
    here: Vec<Said>,
    own: Vec<Said>,
}

/// Decides a user's access to each resource, and compares the results with the reference.
fn compare(policies: &Policies, (account, user): (&str, &str), teams: &[Name]) {
    let (home, here) = (policy(&policies.home), policy(&policies.here));
    let own = resource_policy(&policies.own);
    let of_home = in_full(&policies.home, account);
    let (of_here, of_own) = (
        in_full(&policies.here, OWNER),
        in_full(&policies.own, OWNER),
    );
    let mut whom = vec![format!("user/{account}:{user}")];
    whom.extend(teams.iter().map(|team| format!("team/{OWNER}:{team}")));
    if account != OWNER {
        whom.push(format!("account/{account}"));
    }
    let read = |account: &str| account.parse::<Account>().expect("a number");
    let requester = Requester::User {
        account: read(account),
        name: user,
        teams,
    };
    for (kind, action, name) in questions() {
        let (action, resource) = (format!("{kind}:{action}"), format!("{kind}/{name}"));
        let access = AccessRequest::parse(&action, &resource).expect("words of ours");
        let access = access.within(read(OWNER));
        let these = [format!("{kind}/{OWNER}:{name}")];
        let by_thing = || found(&of_own, &action, &whom);
        let (decided, expected) = match account == OWNER {
            true => (
                decide(requester, [&home], Some(&own), &access),
                is_allowed(found(&of_home, &action, &these).chain(by_thing())),
            ),
            false => (
                decide_across(requester, [&home], [&here], Some(&own), &access),
                is_allowed(found(&of_home, &action, &these))
                    && is_allowed(found(&of_here, &action, &these).chain(by_thing())),
            ),
        };
        assert_eq!(decided, expected, "{account}:{user} {action} {resource}");
    }
}

fn questions() -> impl Iterator<Item = (&'static str, &'static str, &'static str)> {
    let actions = ACTIONS.iter();
    let actions = actions.flat_map(|(kind, actions)| actions.iter().map(move |it| (*kind, *it)));
    actions.flat_map(|(kind, action)| NAMES.iter().map(move |name| (kind, action, *name)))
}

proptest! {
    // 192 decisions each: more than a million in total.
    #![proptest_config(ProptestConfig::with_cases(5_500))]
    #[test]
    fn decisions_are_those_of_the_documentation(
        home in said(THINGS),
        here in said(THINGS),
        own in said(PRINCIPALS),
    ) {
        let policies = Policies { home, here, own };
        let shop = [Name::new("shop").expect("a name")];
        for user in USERS {
            compare(&policies, *user, &[]);
            compare(&policies, *user, &shop);
        }
    }
}
