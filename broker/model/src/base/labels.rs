//! [`Labels`]: client-defined metadata of a topic, subscription or queue.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::limit;
use crate::problem::Problem;

/// Key-value strings. Keys that begin with `aws:` or `qcs:` hold attributes of SQS, SNS and CMQ.
/// All others have no effect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(transparent)]
pub struct Labels(pub BTreeMap<String, String>);

impl Labels {
    /// The label of a topic that selects the digest with which its notifications are signed.
    pub const SIGNATURE_VERSION: &str = "aws:sns:SignatureVersion";

    /// Whether there are no labels.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The value of a key.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    /// Validates the labels.
    pub(crate) fn problems(&self) -> impl Iterator<Item = Problem> {
        let mut details = Vec::new();

        let count = self.0.len();
        let count_max = limit::LABELS_MAX;
        if count > count_max {
            details.push(format!("must have at most {count_max} labels, got {count}"));
        }

        let key_max = limit::LABEL_KEY_BYTES_MAX;
        if self
            .0
            .keys()
            .any(|key| key.is_empty() || key.len() > key_max)
        {
            details.push(format!("a label key must be 1 to {key_max} bytes long"));
        }

        let bytes: usize = self
            .0
            .iter()
            .map(|(key, text)| key.len() + text.len())
            .sum();
        let bytes_max = limit::LABELS_BYTES_MAX;
        if bytes > bytes_max {
            details.push(format!(
                "labels must be at most {bytes_max} bytes in total, got {bytes}"
            ));
        }

        details
            .into_iter()
            .map(|detail| Problem::new("/labels", "out_of_range", detail))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(labels: impl IntoIterator<Item = (String, String)>) -> usize {
        Labels(labels.into_iter().collect()).problems().count()
    }

    #[test]
    fn labels_are_bounded_in_number_and_size() {
        let label = |at: usize| (format!("k{at}"), String::new());
        assert_eq!(count((0..limit::LABELS_MAX).map(label)), 0);
        assert_eq!(count((0..=limit::LABELS_MAX).map(label)), 1);
        assert_eq!(count([(String::new(), String::new())]), 1);
        assert_eq!(count([("k".repeat(257), String::new())]), 1);
        assert_eq!(count([("k".to_owned(), "x".repeat(65_536))]), 1);
    }
}
