//! The requests that a statement applies to, as its conditions narrow them.

use ipnet::IpNet;
use millrace_model::auth::access::Effect;

use super::audience::{Audience, Group, Pattern, SNS};
use super::condition::{Comparison, Condition, Identifier};
use crate::auth::cloud_policies::{List, networks};

/// The value of a condition key in the requests of users, or in the deliveries of topics.
#[derive(Clone, Copy)]
enum Fact {
    Absent,
    Fixed(&'static str),
    /// Identifies the caller.
    Identity(Identifier),
    /// The caller's organization. Only the own account is known to be in it.
    Organization,
}

/// Keys that the broker cannot evaluate, by prefix. An allow with one of them applies to nobody.
const UNVERIFIABLE: [&str; 7] = [
    "aws:multifactorauthpresent",
    "aws:principaltag/",
    "aws:principaltype",
    "aws:resourcetag/",
    "aws:userid",
    "sns:endpoint",
    "sns:protocol",
];

/// The value of a condition key for each kind of caller.
struct KeyFacts {
    users: Fact,
    topics: Fact,
}

/// Looks up a condition key in lower case.
fn facts(key: &str) -> Option<KeyFacts> {
    let account = Fact::Identity(Identifier::Account);
    let (users, topics) = match key {
        "aws:principalarn" => (Fact::Identity(Identifier::UserArn), Fact::Absent),
        "aws:principalaccount" => (account, Fact::Absent),
        "aws:principalorgid" | "aws:principalorgpaths" => (Fact::Organization, Fact::Absent),
        "aws:principalisawsservice" => (Fact::Fixed("false"), Fact::Fixed("true")),
        "aws:principalservicename" => (Fact::Absent, Fact::Fixed(SNS)),
        "aws:sourcearn" => (Fact::Absent, Fact::Identity(Identifier::TopicArn)),
        "aws:sourceaccount" => (Fact::Absent, account),
        "aws:sourceowner" => (account, account),
        "aws:sourceorgid" | "aws:sourceorgpaths" => (Fact::Absent, Fact::Organization),
        "aws:viaawsservice" => (Fact::Fixed("false"), Fact::Fixed("false")),
        "aws:calledvia" | "aws:sourcevpc" | "aws:sourcevpce" | "aws:vpcsourceip" => {
            (Fact::Absent, Fact::Absent)
        }
        _ => return None,
    };
    Some(KeyFacts { users, topics })
}

/// Who sends the requests, from where, and how.
pub(super) struct Scope<'a> {
    pub(super) audience: Audience<'a>,
    pub(super) from: Vec<IpNet>,
    pub(super) not_from: Vec<IpNet>,
    pub(super) tls: Option<bool>,
}

impl<'a> Scope<'a> {
    pub(super) fn new(audience: Audience<'a>) -> Self {
        Self {
            audience,
            from: Vec::new(),
            not_from: Vec::new(),
            tls: None,
        }
    }

    /// Keeps the requests for which the condition holds.
    pub(super) fn narrow(&mut self, condition: &Condition<'a>) -> Result<(), String> {
        let key = condition.key.to_lowercase();
        let Audience {
            account, effect, ..
        } = self.audience;
        let is_unverifiable = UNVERIFIABLE.iter().any(|prefix| key.starts_with(prefix));
        match key.as_str() {
            "aws:securetransport" => return self.narrow_transport(condition),
            "aws:sourceip" | "qcs:ip" => return self.narrow_networks(condition),
            // The default policy of a topic has this key. It names the own account, whose users
            // have policies of their own.
            key if effect == Effect::Allow && (key == "aws:sourceowner" || is_unverifiable) => {
                self.audience.clear();
                return Ok(());
            }
            _ => {}
        }
        let KeyFacts {
            users: of_users,
            topics: of_topics,
        } = facts(&key).ok_or_else(|| condition.unsupported())?;
        let audience = &mut self.audience;
        narrow_group(&mut audience.users, of_users, condition, effect, account)?;
        narrow_group(&mut audience.topics, of_topics, condition, effect, account)?;
        audience.lists_topics |= effect == Effect::Deny;
        Ok(())
    }

    fn narrow_transport(&mut self, condition: &Condition<'_>) -> Result<(), String> {
        let holds = |is_tls: bool, text| -> Result<bool, String> {
            let is_possible = self.tls.is_none_or(|own| own == is_tls);
            Ok(condition.holds(Some(text), self.audience.effect)? && is_possible)
        };
        let (with_tls, without_tls) = (holds(true, "true")?, holds(false, "false")?);
        if with_tls != without_tls {
            self.tls = Some(with_tls);
        } else if !with_tls {
            self.audience.clear();
        }
        Ok(())
    }

    fn narrow_networks(&mut self, condition: &Condition<'_>) -> Result<(), String> {
        if condition.comparison != Comparison::Address {
            return Err(condition.unsupported());
        }
        let values = condition.values.iter().map(|it| (*it).to_owned());
        let listed = networks(&List(values.collect()))?;
        // The deliveries of a topic have no address.
        let covers_topics = condition.holds(None, self.audience.effect)?;
        if condition.is_negated {
            self.not_from.extend(listed);
            self.audience.lists_topics |= covers_topics;
            if !covers_topics {
                self.audience.topics.members.clear();
            }
        } else if self.from.is_empty() && !covers_topics {
            self.from = listed;
        } else {
            return Err(condition.unsupported());
        }
        Ok(())
    }
}

fn narrow_group<'a>(
    group: &mut Group<'a>,
    fact: Fact,
    condition: &Condition<'a>,
    effect: Effect,
    account: &'a str,
) -> Result<(), String> {
    let is_deny = effect == Effect::Deny;
    let holds = match fact {
        Fact::Absent => condition.holds(None, effect)?,
        Fact::Fixed(value) => condition.holds(Some(value), effect)?,
        _ if condition.comparison == Comparison::Null => condition.holds(Some(""), effect)?,
        Fact::Identity(identifier) if !condition.is_negated => {
            return group.narrow(&condition.patterns(identifier, is_deny)?);
        }
        Fact::Identity(identifier) if is_deny => {
            group
                .exceptions
                .extend(condition.patterns(identifier, false)?);
            true
        }
        Fact::Organization if !is_deny => false,
        Fact::Organization if condition.is_negated => {
            group.exceptions.insert(Pattern::all_of(account));
            true
        }
        Fact::Identity(_) | Fact::Organization => return Err(condition.unsupported()),
    };
    if !holds {
        group.members.clear();
    }
    Ok(())
}
