//! Works out which requests a statement of a cloud policy applies to.
//!
//! The broker does not evaluate condition keys for each request. When a policy is converted, a
//! [`StatementScope`] starts with the statement's principals, and each condition removes callers,
//! networks or transports from it.

use ipnet::IpNet;
use millrace_model::auth::access::Effect;

use super::audience::{Audience, Group, Pattern, SNS};
use super::condition::{Comparison, Condition, Identifier};
use crate::auth::cloud_policies::{List, networks};

/// The value of a condition key in the requests of users, or in the deliveries of topics.
#[derive(Clone, Copy)]
enum Fact {
    /// Their requests never have the key.
    Absent,
    /// All their requests have this value.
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
pub(super) struct StatementScope<'a> {
    pub(super) audience: Audience<'a>,
    /// The networks that the requests come from; empty for any.
    pub(super) from: Vec<IpNet>,
    /// The networks that they do not come from.
    pub(super) not_from: Vec<IpNet>,
    /// Whether they use TLS; `None` for both kinds.
    pub(super) tls: Option<bool>,
}

impl<'a> StatementScope<'a> {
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

        match key.as_str() {
            "aws:securetransport" => return self.narrow_transport(condition),
            "aws:sourceip" | "qcs:ip" => return self.narrow_networks(condition),
            _ => {}
        }

        // The default policy of a topic has `aws:SourceOwner`. It names the own account, whose
        // users have policies of their own, so the statement need not allow anybody.
        let is_unverifiable = UNVERIFIABLE.iter().any(|prefix| key.starts_with(prefix));
        if effect == Effect::Allow && (key == "aws:sourceowner" || is_unverifiable) {
            self.audience.clear();
            return Ok(());
        }

        // The remaining keys describe the caller, and have other values for users than for topics.
        let facts = facts(&key).ok_or_else(|| condition.unsupported())?;
        let audience = &mut self.audience;
        narrow_group(&mut audience.users, facts.users, condition, effect, account)?;
        narrow_group(
            &mut audience.topics,
            facts.topics,
            condition,
            effect,
            account,
        )?;
        if effect == Effect::Deny {
            audience.lists_topics = true;
        }
        Ok(())
    }

    /// Applies a condition on `aws:SecureTransport`, by evaluating it for both of its values.
    fn narrow_transport(&mut self, condition: &Condition<'_>) -> Result<(), String> {
        let effect = self.audience.effect;
        let covers_tls = condition.holds(Some("true"), effect)? && self.tls != Some(false);
        let covers_plain = condition.holds(Some("false"), effect)? && self.tls != Some(true);

        match (covers_tls, covers_plain) {
            (true, true) => {}
            (true, false) => self.tls = Some(true),
            (false, true) => self.tls = Some(false),
            (false, false) => self.audience.clear(),
        }
        Ok(())
    }

    /// Applies a condition on the caller's address.
    fn narrow_networks(&mut self, condition: &Condition<'_>) -> Result<(), String> {
        if condition.comparison != Comparison::Address {
            return Err(condition.unsupported());
        }
        let values = condition.values.iter().map(|value| (*value).to_owned());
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
            // One list of networks cannot express an intersection, or include topics.
            return Err(condition.unsupported());
        }
        Ok(())
    }
}

/// Keeps the users or topics for which a condition holds, given the value `fact` of its key.
/// `account` owns the policy.
fn narrow_group<'a>(
    group: &mut Group<'a>,
    fact: Fact,
    condition: &Condition<'a>,
    effect: Effect,
    account: &'a str,
) -> Result<(), String> {
    let is_deny = effect == Effect::Deny;
    let keeps_members = match fact {
        // With one value for the whole group, the condition holds for all members or for none.
        Fact::Absent => condition.holds(None, effect)?,
        Fact::Fixed(value) => condition.holds(Some(value), effect)?,
        // `Null` asks only whether the key is present, so any value will do.
        _ if condition.comparison == Comparison::Null => condition.holds(Some(""), effect)?,

        Fact::Identity(identifier) if !condition.is_negated => {
            return group.narrow(&condition.patterns(identifier, is_deny)?);
        }
        // "Deny unless the caller is one of these."
        Fact::Identity(identifier) if is_deny => {
            let exempt = condition.patterns(identifier, false)?;
            group.exceptions.extend(exempt);
            true
        }

        // The broker knows no organizations, so it allows nobody on that ground.
        Fact::Organization if !is_deny => false,
        // "Deny unless the caller is in the organization" exempts only the own account.
        Fact::Organization if condition.is_negated => {
            group.exceptions.insert(Pattern::all_of(account));
            true
        }

        Fact::Identity(_) | Fact::Organization => return Err(condition.unsupported()),
    };

    if !keeps_members {
        group.members.clear();
    }
    Ok(())
}
