//! Preconditions on the version of a resource, for conditional requests.

use millrace_model::log::command::Expect;
use millrace_model::{Refusal, Revision};

use crate::ServiceError;

/// A version that a client names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tag {
    /// Any version: the thing exists.
    Any,
    /// Any version, also of a queue whose name differs in the case of letters alone. It stands
    /// alone in [`Precondition::matches_none`].
    Like,
    /// This version.
    Version(Revision),
    /// A tag that the broker never gave.
    Foreign,
}

/// What must be so before a change (`If-Match` and `If-None-Match` of HTTP); nothing when both are
/// empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Precondition {
    /// The thing has one of these versions.
    pub matches: Vec<Tag>,
    /// The thing has none of these versions.
    pub matches_none: Vec<Tag>,
}

impl Precondition {
    /// Whether the client names the present version among those that the thing must not have: it
    /// knows the thing as it is.
    #[must_use]
    pub fn is_known(&self, present: Revision) -> bool {
        self.matches_none.iter().any(|tag| tag.is(Some(present)))
    }

    /// The condition in the form that the catalog checks again, for a thing whose version is
    /// `present` if it exists.
    pub(crate) fn expect(&self, present: Option<Revision>) -> Result<Expect, ServiceError> {
        let failed = || Err(Refusal::PreconditionFailed(present).into());
        if !self.matches_none.is_empty() {
            return match self.expect_none(present) {
                Some(expect) => Ok(expect),
                None => failed(),
            };
        }
        if self.matches.contains(&Tag::Any) {
            return Ok(Expect::Present);
        }
        let versions = || {
            self.matches.iter().filter_map(|tag| match tag {
                Tag::Version(version) => Some(*version),
                _ => None,
            })
        };
        let wanted = versions().find(|version| Some(*version) == present);
        match wanted.or_else(|| versions().next()) {
            Some(version) => Ok(Expect::Version(version)),
            None if self.matches.is_empty() => Ok(Expect::Any),
            None => failed(),
        }
    }

    /// Refuses a thing of this version unless it is as the client expects.
    pub(crate) fn check(&self, present: Revision) -> Result<(), ServiceError> {
        match self.expect(Some(present))? {
            Expect::Any | Expect::Present => Ok(()),
            Expect::Version(version) if version == present => Ok(()),
            _ => Err(Refusal::PreconditionFailed(Some(present)).into()),
        }
    }

    fn expect_none(&self, present: Option<Revision>) -> Option<Expect> {
        if self.matches.is_empty() {
            match self.matches_none[..] {
                [Tag::Any] => return Some(Expect::Absent),
                [Tag::Like] => return Some(Expect::Unlike),
                _ => {}
            }
        }
        let is_one = self.matches_none.iter().any(|tag| tag.is(present));
        if is_one || !self.matches.is_empty() {
            return None;
        }
        Some(present.map_or(Expect::Absent, Expect::Version))
    }
}

impl Tag {
    fn is(self, present: Option<Revision>) -> bool {
        match self {
            Self::Any | Self::Like => present.is_some(),
            Self::Version(version) => present == Some(version),
            Self::Foreign => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn preconditions_become_expectations() {
        let version = |version| Tag::Version(Revision(version));
        let seven = Some(Expect::Version(Revision(7)));
        let matching = |tags: &[Tag]| Precondition {
            matches: tags.to_vec(),
            matches_none: Vec::new(),
        };
        let none = |tags: &[Tag]| Precondition {
            matches: Vec::new(),
            matches_none: tags.to_vec(),
        };
        for (precondition, present, want) in [
            (matching(&[]), Some(7), Some(Expect::Any)),
            (matching(&[Tag::Any]), None, Some(Expect::Present)),
            (matching(&[version(7)]), Some(3), seven),
            (matching(&[version(7)]), None, seven),
            (matching(&[version(3), version(7)]), Some(7), seven),
            (matching(&[Tag::Foreign]), Some(7), None),
            (none(&[Tag::Any]), Some(7), Some(Expect::Absent)),
            (none(&[Tag::Like]), None, Some(Expect::Unlike)),
            (none(&[version(7)]), Some(7), None),
            (none(&[version(3)]), Some(7), seven),
        ] {
            let expected = precondition.expect(present.map(Revision));
            assert_eq!(expected.ok(), want, "{precondition:?} of {present:?}");
        }
        let is_good = |precondition: &Precondition| precondition.check(Revision(7)).is_ok();
        for tags in [&[][..], &[Tag::Any], &[version(3), version(7)]] {
            assert!(is_good(&matching(tags)), "{tags:?}");
        }
        assert!(!is_good(&matching(&[version(3)])) && !is_good(&none(&[Tag::Any])));
    }
}
