//! Which URL gets a request: that of the destination's leader, or else the current one.

use std::collections::HashMap;
use std::time::{Duration, Instant};

const DESTINATIONS_MAX: usize = 1000;
const LOOKUP_INTERVAL: Duration = Duration::from_secs(30);
/// A hint may name a leader that is dead, or that this client cannot reach.
const AVOID: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, PartialEq)]
enum Behind {
    Unknown,
    Node(u64),
    /// It matches no hint, and is not looked up again.
    Balancer,
}

#[derive(Clone)]
struct Url {
    behind: Behind,
    lookup_after: Instant,
}

/// Knows the URLs by their index.
pub(crate) struct Nodes {
    follows: bool,
    current: usize,
    urls: Vec<Url>,
    leaders: HashMap<String, u64>,
}

/// Such as `queues/NAME`.
fn destination(path: &str) -> Option<&str> {
    let route = path.strip_prefix("/v1/")?;
    let (kind, rest) = route.split_once('/')?;
    let name = rest.split(['/', '?']).next()?;
    matches!(kind, "topics" | "queues").then(|| &route[..kind.len() + 1 + name.len()])
}

impl Nodes {
    pub(crate) fn new(count: usize, follow_leader: bool) -> Self {
        let url = Url {
            behind: Behind::Unknown,
            lookup_after: Instant::now(),
        };
        Self {
            follows: follow_leader && count > 1,
            current: fastrand::usize(..count),
            urls: vec![url; count],
            leaders: HashMap::new(),
        }
    }

    pub(crate) fn choose(&self, path: &str) -> usize {
        let leader = destination(path).and_then(|it| self.leaders.get(it));
        leader.and_then(|it| self.find(*it)).unwrap_or(self.current)
    }

    /// How many failures it takes to have tried every URL.
    pub(crate) fn tries(&self, path: &str) -> usize {
        self.urls.len() + usize::from(self.choose(path) != self.current)
    }

    /// The URL is not preferred again until it has responded to a lookup.
    pub(crate) fn failed(&mut self, index: usize) {
        let url = &mut self.urls[index];
        url.behind = Behind::Unknown;
        url.lookup_after = url.lookup_after.max(Instant::now() + AVOID);
        if self.current == index {
            self.current = (index + 1) % self.urls.len();
        }
    }

    /// Takes the `Millrace-Leader` of a response. Returns the URLs to look up.
    pub(crate) fn hinted(&mut self, index: usize, path: &str, leader: u64) -> Vec<usize> {
        let Some(destination) = destination(path).filter(|_| self.follows) else {
            return Vec::new();
        };
        if self.leaders.len() >= DESTINATIONS_MAX && !self.leaders.contains_key(destination) {
            self.leaders.clear();
        }
        self.leaders.insert(destination.to_owned(), leader);
        // A node never hints at itself, so this URL is a load balancer.
        if self.urls[index].behind == Behind::Node(leader) {
            self.urls[index].behind = Behind::Balancer;
        }
        if self.find(leader).is_some() {
            return Vec::new();
        }
        let (now, mut due) = (Instant::now(), Vec::new());
        for (index, url) in self.urls.iter_mut().enumerate() {
            if url.behind == Behind::Unknown && url.lookup_after <= now {
                url.lookup_after = now + LOOKUP_INTERVAL;
                due.push(index);
            }
        }
        due
    }

    pub(crate) fn identified(&mut self, index: usize, number: u64) {
        self.urls[index].behind = Behind::Node(number);
    }

    fn find(&self, number: u64) -> Option<usize> {
        let node = Behind::Node(number);
        self.urls.iter().position(|it| it.behind == node)
    }
}
