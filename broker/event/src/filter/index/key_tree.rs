//! [`KeyTree`]: the patterns of all key filters, as one tree of words.

use std::collections::BTreeMap;

use crate::event::Event;
use crate::filter::keys::{self, Keys, Word};
use crate::filter::{Budget, Exhausted};

/// The words of a pattern that are indexed. The rest counts as `#`, which only adds candidates: a
/// node takes two hundred times the memory of a short word.
const INDEXED_WORDS_MAX: usize = 8;

/// A trie: patterns that begin with the same words share nodes.
#[derive(Debug, Default)]
pub(super) struct KeyTree {
    /// The first one is the root, if there is any.
    nodes: Vec<Node>,
}

/// A node of the trie. It stands for the pattern words on the path from the root.
#[derive(Debug, Default)]
struct Node {
    literals: BTreeMap<Box<str>, usize>,
    /// The child for `*`.
    one: Option<usize>,
    /// The child for `#`.
    many: Option<usize>,
    /// Whether this node is a `#`, which matches any number of words.
    is_many: bool,
    /// Filters with a pattern that ends here.
    filters: Vec<usize>,
}

impl KeyTree {
    /// Whether there is no pattern.
    pub(super) fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// Adds the patterns of a filter.
    pub(super) fn add(&mut self, keys: &Keys, filter: usize) {
        if self.nodes.is_empty() {
            self.nodes.push(Node::default());
        }
        for pattern in keys.patterns() {
            let rest = (pattern.len() > INDEXED_WORDS_MAX).then_some(&Word::Many);
            let words = pattern.iter().take(INDEXED_WORDS_MAX).chain(rest);
            let end = words.fold(0, |node, word| self.after(node, word));
            self.nodes[end].filters.push(filter);
        }
    }

    /// Returns the child of `node` for `word`, and creates it if it is missing.
    fn after(&mut self, node: usize, word: &Word) -> usize {
        let next = self.nodes.len();
        let from = &mut self.nodes[node];
        let to = match word {
            Word::Literal(text) => *from.literals.entry(text.clone()).or_insert(next),
            Word::One => *from.one.get_or_insert(next),
            Word::Many => *from.many.get_or_insert(next),
        };
        if to == next {
            self.nodes.push(Node {
                is_many: *word == Word::Many,
                ..Node::default()
            });
        }
        to
    }

    /// Adds the filters whose pattern may match the event's `routingkey`. Each word of the key
    /// is looked at once, from all nodes that the words before it lead to.
    pub(super) fn find(
        &self,
        event: &Event,
        candidates: &mut Vec<usize>,
        budget: &mut Budget,
    ) -> Result<(), Exhausted> {
        if self.is_empty() {
            return Ok(());
        }
        let Some(key) = keys::key_of(event) else {
            return Ok(());
        };

        let mut reached = Vec::new();
        self.reach(0, &mut reached);
        for word in keys::words(&key) {
            let mut next = Vec::new();
            for index in reached {
                let node = &self.nodes[index];
                let count_before = next.len();

                // The word advances by a literal or by `*`. A `#` node can also consume it, and
                // stay active.
                let stays = node.is_many.then_some(index);
                let literal = node.literals.get(word).copied();
                for successor in [stays, literal, node.one].into_iter().flatten() {
                    self.reach(successor, &mut next);
                }
                budget.spend(4 * (1 + next.len() - count_before))?;
            }
            next.sort_unstable();
            next.dedup();
            reached = next;
        }

        for node in reached {
            candidates.extend(&self.nodes[node].filters);
        }
        Ok(())
    }

    /// Adds `node` to `reached`, and the nodes that follow it by a `#` that matches no word.
    fn reach(&self, node: usize, reached: &mut Vec<usize>) {
        let many = |node: &usize| self.nodes[*node].many;
        reached.extend(std::iter::successors(Some(node), many));
    }
}
