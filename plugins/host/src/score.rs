//! [`ScoreBoard`]: what plugins and subscriptions do on this node, and how the versions of each
//! deployment compare.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use millrace_model::report::Counts;
use millrace_model::score::{DeploymentId, Score, Scores};

use crate::stats::AllStats;
use crate::tally::Tallies;

/// The score of one deployment.
pub(crate) type Counted = Arc<Mutex<Score>>;

/// The scores of the deployments that run, and the counters of plugins and subscriptions. A score
/// goes with its deployment.
#[derive(Debug, Default)]
pub struct ScoreBoard {
    scores: Mutex<HashMap<DeploymentId, Weak<Mutex<Score>>>>,
    pub(crate) plugins: Arc<AllStats>,
    pub(crate) tallies: Tallies,
}

impl ScoreBoard {
    /// The score of a deployment, which is shared with its present users, if there are any.
    pub(crate) fn of(&self, deployment: DeploymentId) -> Counted {
        let mut all = self.scores.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, score| score.strong_count() > 0);
        if let Some(score) = all.get(&deployment).and_then(Weak::upgrade) {
            return score;
        }
        let score = Counted::default();
        all.insert(deployment, Arc::downgrade(&score));
        score
    }
}

impl Scores for ScoreBoard {
    fn score(&self, deployment: DeploymentId) -> Score {
        let all = self.scores.lock().unwrap_or_else(PoisonError::into_inner);
        let score = all.get(&deployment).and_then(Weak::upgrade);
        drop(all);
        score.map_or_else(Score::default, |score| {
            score.lock().unwrap_or_else(PoisonError::into_inner).clone()
        })
    }

    fn counts(&self) -> Counts {
        Counts {
            subscriptions: self.tallies.figures(),
            topics: self.tallies.of_topics(),
            plugins: self.plugins.figures(),
        }
    }
}

#[cfg(test)]
mod tests {
    use millrace_model::SubscriptionId;

    use super::*;

    #[test]
    fn a_score_lives_as_long_as_somebody_counts() {
        let board = ScoreBoard::default();
        let deployment = DeploymentId {
            subscription: SubscriptionId(1),
            number: 2,
        };
        let score = board.of(deployment);
        board.of(deployment).lock().expect("no panic").events = 7;
        assert_eq!(board.score(deployment).events, 7);
        drop(score);
        assert_eq!(board.score(deployment), Score::default());
    }
}
