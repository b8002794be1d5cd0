//! The rules of policies as `docs/reference/api.md` has them, written again without thought of speed, on texts
//! and with nothing of the real ones. Both must decide alike.

#![allow(clippy::unwrap_used)]

use std::net::{IpAddr, Ipv4Addr};

use proptest::prelude::*;
use proptest::sample::{Index, select};
use serde_json::{Value, json};

use millrace_model::auth::access::{
    AccessRequest, Action, PolicyConfig, Requester, Resource, ResourcePolicyConfig, allows, decide,
    decide_across,
};
use millrace_model::{Account, Name};

/// A statement: whether it denies, its actions, its resources and its networks.
#[derive(Clone, Debug)]
struct Rule {
    denies: bool,
    actions: Vec<String>,
    resources: Vec<String>,
    from: Vec<(Ipv4Addr, u32)>,
}

/// What somebody wants: an action on one thing, or on all whose names begin so.
#[derive(Clone, Debug)]
struct Wish {
    kind: &'static str,
    action: &'static str,
    name: String,
    is_of_all: bool,
    from: Option<Ipv4Addr>,
}

/// Every name of up to six letters: enough to tell all patterns of the test apart.
fn names() -> Vec<String> {
    let mut all = vec![String::new()];
    let mut from = 0;
    for _ in 0..6 {
        let until = all.len();
        for at in from..until {
            for letter in ["a", "b"] {
                all.push(format!("{}{letter}", all[at]));
            }
        }
        from = until;
    }
    all
}

/// Whether a pattern describes a name: `*` stands for any text.
fn describes(pattern: &str, name: &str) -> bool {
    match pattern.chars().next() {
        None => name.is_empty(),
        Some('*') => {
            describes(&pattern[1..], name) || !name.is_empty() && describes(pattern, &name[1..])
        }
        Some(letter) => name.starts_with(letter) && describes(&pattern[1..], &name[1..]),
    }
}

impl Rule {
    fn is_about(&self, wish: &Wish, names: &[String]) -> bool {
        let Wish { kind, action, .. } = wish;
        let forms = ["*".to_owned(), format!("{kind}:*"), format!("*:{action}")];
        let own = format!("{kind}:{action}");
        let is_near = |(network, length): &(Ipv4Addr, u32)| {
            let differ = |from: Ipv4Addr| u32::from(from) ^ u32::from(*network);
            let rest = |bits: u32| {
                if *length == 0 {
                    0
                } else {
                    bits >> (32 - length)
                }
            };
            wish.from.is_some_and(|from| rest(differ(from)) == 0)
        };
        self.actions
            .iter()
            .any(|it| *it == own || forms.contains(it))
            && (self.from.is_empty() || self.from.iter().any(is_near))
            && self.resources.iter().any(|it| self.names(it, wish, names))
    }

    /// Whether a resource of the rule is what is wanted. A list is allowed where each name is that it
    /// may show, and denied where one is.
    fn names(&self, resource: &str, wish: &Wish, names: &[String]) -> bool {
        let pattern = match resource.split_once('/') {
            None => "*",
            Some((kind, pattern)) if kind == wish.kind => pattern,
            Some(_) => return false,
        };
        if !wish.is_of_all {
            return describes(pattern, &wish.name);
        }
        let mut shown = names.iter().filter(|name| name.starts_with(&wish.name));
        match self.denies {
            true => shown.any(|name| describes(pattern, name)),
            false => shown.all(|name| describes(pattern, name)),
        }
    }
}

/// One statement allows it, and none denies it.
fn expected(rules: &[Rule], wish: &Wish, names: &[String]) -> bool {
    let about = |denies| {
        let mut rules = rules.iter().filter(|rule| rule.denies == denies);
        rules.any(|rule| rule.is_about(wish, names))
    };
    about(false) && !about(true)
}

/// The same rules in policies, cut at some place.
fn policies(rules: &[Rule], cut: Index) -> [PolicyConfig; 2] {
    let statement = |rule: &Rule| {
        let from = rule
            .from
            .iter()
            .map(|(network, length)| format!("{network}/{length}"));
        json!({
            "effect": if rule.denies { "deny" } else { "allow" },
            "actions": rule.actions,
            "resources": rule.resources,
            "from": Vec::from_iter(from),
        })
    };
    let statements: Vec<Value> = rules.iter().map(statement).collect();
    let (first, second) = statements.split_at(cut.index(statements.len() + 1));
    [first, second].map(|all| serde_json::from_value(json!({ "statements": all })).unwrap())
}

fn access_request(wish: &Wish) -> AccessRequest<'_> {
    let resource = match wish.kind {
        "queue" => Resource::Queue(&wish.name),
        _ => Resource::Topic(&wish.name),
    };
    let action = Action::ALL.iter().find(|it| it.word() == wish.action);
    let access = AccessRequest::new(*action.unwrap(), resource);
    access.from(wish.from.map(IpAddr::V4))
}

fn ask(policies: &[PolicyConfig], wish: &Wish) -> bool {
    allows(policies, &access_request(wish))
}

/// Who wants something: a user called so, with teams; the subscriptions of a topic; somebody else.
#[derive(Clone, Debug)]
enum Who {
    User(String, Vec<Name>),
    Topic(String),
    Other,
}

impl Who {
    /// Whether a principal of a statement is this one.
    fn is(&self, principal: &str) -> bool {
        let Some((kind, pattern)) = principal.split_once('/') else {
            return true;
        };
        match (kind, self) {
            ("user", Self::User(name, _)) | ("topic", Self::Topic(name)) => {
                describes(pattern, name)
            }
            ("team", Self::User(_, teams)) => {
                teams.iter().any(|it| describes(pattern, it.as_str()))
            }
            _ => false,
        }
    }

    fn requester(&self) -> Requester<'_> {
        match self {
            Self::User(name, teams) => Requester::User {
                account: Account::DEFAULT,
                name,
                teams,
            },
            Self::Topic(name) => Requester::Topic(Account::DEFAULT, name),
            Self::Other => Requester::Subject,
        }
    }
}

/// A statement of a queue or topic: whom it is about, and what it says. Its resources are those that
/// have it.
type Own = (Vec<String>, Rule);

/// The policy of the queue or topic that is asked for.
fn own_policy(own: &[Own]) -> ResourcePolicyConfig {
    let statement = |(principals, rule): &Own| {
        json!({
            "effect": if rule.denies { "deny" } else { "allow" },
            "principals": principals,
            "actions": rule.actions,
            "from": Vec::from_iter(rule.from.iter().map(|(ip, length)| format!("{ip}/{length}"))),
        })
    };
    let statements: Vec<Value> = own.iter().map(statement).collect();
    serde_json::from_value(json!({ "statements": statements })).unwrap()
}

fn any_who() -> impl Strategy<Value = Who> {
    let team = select(vec!["a", "b"]).prop_map(|name| Name::new(name).unwrap());
    prop_oneof![
        3 => ("[ab]{1,2}", prop::collection::vec(team, 0..3)).prop_map(|(name, of)| Who::User(name, of)),
        1 => "[ab]{1,2}".prop_map(Who::Topic),
        1 => Just(Who::Other),
    ]
}

fn any_own() -> impl Strategy<Value = Own> {
    let kind = select(vec!["user/", "team/", "topic/"]);
    let named = (kind, "[ab]{0,1}\\*?[ab]{0,1}").prop_map(|(kind, name)| kind.to_owned() + &name);
    let principal = prop_oneof![1 => Just("*".to_owned()), 4 => named];
    let rule = any_rule().prop_map(|rule| Rule {
        resources: vec!["*".to_owned()],
        ..rule
    });
    (prop::collection::vec(principal, 1..3), rule)
}

fn any_rule() -> impl Strategy<Value = Rule> {
    let actions = select(vec![
        "*",
        "queue:*",
        "topic:*",
        "*:list",
        "*:get",
        "queue:get",
        "topic:put",
    ]);
    let kind = select(vec!["queue/", "topic/"]);
    let named = (kind, "[ab]{0,2}\\*?[ab]{0,1}").prop_map(|(kind, name)| kind.to_owned() + &name);
    let resources = prop_oneof![1 => Just("*".to_owned()), 4 => named];
    let networks = (any_address(), select(vec![0, 7, 8, 16, 31, 32]));
    let networks = networks.prop_map(|(address, length)| {
        let bits = u32::from(address);
        let bits = if length == 0 {
            0
        } else {
            bits >> (32 - length) << (32 - length)
        };
        (Ipv4Addr::from(bits), length)
    });
    (
        any::<bool>(),
        prop::collection::vec(actions.prop_map(str::to_owned), 1..3),
        prop::collection::vec(resources, 1..3),
        prop_oneof![3 => Just(Vec::new()), 1 => prop::collection::vec(networks, 1..3)],
    )
        .prop_map(|(denies, actions, resources, from)| Rule {
            denies,
            actions,
            resources,
            from,
        })
}

fn any_address() -> impl Strategy<Value = Ipv4Addr> {
    (select(vec![10, 11]), 0..2_u8, 0..2_u8).prop_map(|(a, b, d)| Ipv4Addr::new(a, b, 0, d))
}

fn any_wish() -> impl Strategy<Value = Wish> {
    let kind = select(vec!["queue", "topic"]);
    let action = select(vec!["list", "get", "put"]);
    let from = prop::option::of(any_address());
    (kind, action, "[ab]{0,3}", from).prop_map(|(kind, action, name, from)| Wish {
        kind,
        action,
        name,
        is_of_all: action == "list",
        from,
    })
}

/// How many cases there are: `ACCESS_CASES`, or enough for a second.
fn cases() -> ProptestConfig {
    let told = std::env::var("ACCESS_CASES").ok();
    ProptestConfig {
        cases: told.map_or(20_000, |told| told.parse().unwrap()),
        // Wishes that a test has no use for are made again: the more cases, the more of them.
        max_local_rejects: u32::MAX,
        ..ProptestConfig::default()
    }
}

#[test]
fn policies_decide_as_documented() {
    let names = names();
    let rules = prop::collection::vec(any_rule(), 0..5);
    proptest!(cases(), |(rules in rules, wish in any_wish(), cut in any::<Index>())| {
        let told = ask(&policies(&rules, cut), &wish);
        prop_assert_eq!(told, expected(&rules, &wish, &names));
    });
}

#[test]
fn another_denial_takes_away_and_another_policy_never_does() {
    let rules = prop::collection::vec(any_rule(), 0..4);
    proptest!(cases(), |(rules in rules, more in any_rule(), wish in any_wish(), cut in any::<Index>())| {
        let before = ask(&policies(&rules, cut), &wish);
        let is_denial = more.denies;
        let after = ask(&policies(&[&rules[..], &[more]].concat(), cut), &wish);
        prop_assert!(before == after || before == is_denial);
    });
}

/// What the policy of a queue or topic says of somebody counts as if it stood in a policy of theirs.
/// Lists are of many things, and go by the policies of users alone.
#[test]
fn policies_of_queues_and_topics_decide_beside_those_of_users() {
    let names = names();
    let rules = prop::collection::vec(any_rule(), 0..3);
    let own = prop::collection::vec(any_own(), 0..4);
    let wish = any_wish().prop_filter("one thing", |wish| !wish.is_of_all);
    let cut = any::<Index>();
    proptest!(cases(), |(rules in rules, cut in cut, own in own, who in any_who(), wish in wish)| {
        let about = own.iter().filter(|(whom, _)| whom.iter().any(|it| who.is(it)));
        let all: Vec<Rule> = about.map(|(_, rule)| rule.clone()).chain(rules.clone()).collect();
        let theirs = policies(&rules, cut);
        let told = decide(who.requester(), &theirs, Some(&own_policy(&own)), &access_request(&wish));
        prop_assert_eq!(told, expected(&all, &wish, &names));
    });
}

/// Where the requester comes from, and whose the thing is.
const HOME: &str = "111111111111";
const AWAY: &str = "222222222222";

/// A pattern of the account `own` as it would be written in the account `other`: with the account in
/// front of the name. What names something else has none.
fn moved(pattern: &str, own: &str, other: &str) -> Option<String> {
    match pattern.split_once('/') {
        None => Some(pattern.to_owned()),
        Some((kind, name)) => match name.split_once(':') {
            Some((account, name)) if account == own => Some(format!("{kind}/{name}")),
            None if own == other => Some(pattern.to_owned()),
            _ => None,
        },
    }
}

/// Puts an account in front of some names.
fn placed(patterns: Vec<String>, accounts: &[&str]) -> Vec<String> {
    let accounts = accounts.iter().cycle();
    let place = |(pattern, account): (String, &&str)| match pattern.split_once('/') {
        Some((kind, name)) if !account.is_empty() => format!("{kind}/{account}:{name}"),
        _ => pattern,
    };
    patterns.into_iter().zip(accounts).map(place).collect()
}

/// Whether a principal that the other account names is a user who comes from home.
fn is_visitor(principal: &str, name: &str, teams: &[Name]) -> bool {
    match principal.split_once('/') {
        None => true,
        Some(("account", number)) => number == HOME,
        Some(("team", pattern)) => teams.iter().any(|it| describes(pattern, it.as_str())),
        Some(("user", _)) => {
            let pattern = moved(principal, HOME, AWAY);
            pattern.is_some_and(|it| describes(&it["user/".len()..], name))
        }
        _ => false,
    }
}

/// Between accounts both must allow it, and one denial is enough, wherever it stands. Nobody there
/// is meant by a name without an account.
#[test]
fn accounts_decide_together_about_a_visitor() {
    let names = names();
    let accounts = select(vec![
        [AWAY, AWAY, AWAY],
        ["", AWAY, HOME],
        [AWAY, "", AWAY],
        [HOME, AWAY, ""],
    ]);
    let home = prop::collection::vec((any_rule(), accounts), 0..4);
    let here = prop::collection::vec(any_rule(), 0..2);
    let principal = select(vec![
        "*",
        "account/111111111111",
        "account/222222222222",
        "user/111111111111:a*",
        "user/222222222222:*",
        "user/*",
        "team/a",
    ]);
    let own = prop::collection::vec((principal, any_rule()), 0..3);
    let team = select(vec!["a", "b"]).prop_map(|name| Name::new(name).unwrap());
    let who = ("[ab]{1,2}", prop::collection::vec(team, 0..2));
    let wish = any_wish().prop_filter("one thing", |wish| !wish.is_of_all);
    proptest!(cases(), |(home in home, here in here, own in own, who in who, wish in wish, cut in any::<Index>())| {
        let home = home.into_iter().map(|(rule, accounts)| Rule {
            resources: placed(rule.resources.clone(), &accounts),
            ..rule
        });
        let home: Vec<Rule> = home.collect();
        let own: Vec<Own> = own.into_iter().map(|(whom, rule)| {
            (vec![whom.to_owned()], Rule { resources: vec!["*".to_owned()], ..rule })
        }).collect();
        // What the documentation says, on patterns as they would be written in the other account.
        let seen: Vec<Rule> = home.iter().map(|rule| Rule {
            resources: rule.resources.iter().filter_map(|it| moved(it, AWAY, HOME)).collect(),
            ..rule.clone()
        }).collect();
        let about = own.iter().filter(|(whom, _)| is_visitor(&whom[0], &who.0, &who.1));
        let there: Vec<Rule> = about.map(|(_, rule)| rule.clone()).chain(here.clone()).collect();
        let is_right = expected(&seen, &wish, &names) && expected(&there, &wish, &names);
        let [home_account, away] = [HOME, AWAY].map(|it| it.parse::<Account>().unwrap());
        let requester = Requester::User { account: home_account, name: &who.0, teams: &who.1 };
        let access = access_request(&wish).within(away);
        let told = decide_across(
            requester, &policies(&home, cut), &policies(&here, cut), Some(&own_policy(&own)), &access,
        );
        prop_assert_eq!(told, is_right);
    });
}
