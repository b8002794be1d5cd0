//! All tests run in paused time, so their timestamps are exact.

use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use millrace_model::{GroupId, Revision};
use prometheus_client::encoding::text::encode;
use prometheus_client::registry::Registry;
use tokio::time::{Instant, sleep};

use super::{Leadership, Stop, Supervisor, Task};
use crate::ServiceError;

/// Events with the second in which they happened.
#[derive(Clone)]
struct Events(Instant, Arc<Mutex<Vec<String>>>);

impl Events {
    fn push(&self, event: &str) {
        let second = self.0.elapsed().as_secs();
        self.1.lock().unwrap().push(format!("{second} {event}"));
    }

    fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.1.lock().unwrap())
    }
}

/// Records when a task's future is dropped.
struct OnDrop(Events, String);

impl Drop for OnDrop {
    fn drop(&mut self) {
        self.0.push(&self.1);
    }
}

const PANICS: GroupId = GroupId(7);
const RETURNS: GroupId = GroupId(8);
const HANGS: GroupId = GroupId(9);

/// The task for one led group and revision. The number of the group selects its behaviour.
async fn probe(events: Events, group: GroupId, revision: Revision, task: Task) {
    let name = format!("{}v{}", group.0, revision.0);
    events.push(&format!("start {name}"));
    assert_ne!(group, PANICS, "planted");
    let _end = OnDrop(events, format!("end {name}"));
    match group {
        RETURNS => {}
        HANGS => pending().await,
        _ => {
            task.stopped().await;
            sleep(Duration::from_secs(2)).await;
        }
    }
}

struct Node {
    supervisor: Supervisor,
    leadership: Arc<Mutex<Leadership>>,
    registry: Registry,
    events: Events,
}

impl Node {
    fn new() -> Self {
        let leadership = Arc::new(Mutex::new(Leadership::default()));
        let (current, mut registry) = (Arc::clone(&leadership), Registry::default());
        Self {
            supervisor: Supervisor::polling(move || current.lock().unwrap().clone(), &mut registry),
            leadership,
            registry,
            events: Events(Instant::now(), Arc::default()),
        }
    }

    fn with_probe(stop: Stop) -> Self {
        let node = Self::new();
        let wanted = |it: &Leadership| {
            let keys = it.groups.iter().map(|group| (*group, it.catalog.revision));
            keys.map(|key| (key, key)).collect()
        };
        let events = node.events.clone();
        let run = move |(group, revision), task| probe(events.clone(), group, revision, task);
        node.supervisor.spawn_each("probe", stop, wanted, run);
        node
    }

    fn lead(&self, groups: &[GroupId], revision: u64) {
        let mut leadership = self.leadership.lock().unwrap();
        leadership.groups = groups.iter().copied().collect();
        Arc::make_mut(&mut leadership.catalog).revision = Revision(revision);
    }

    async fn events_after(&self, seconds: u64) -> Vec<String> {
        sleep(Duration::from_secs(seconds)).await;
        self.events.take()
    }

    fn assert_panics(&self, job: &str, count: u64) {
        let mut text = String::new();
        encode(&mut text, &self.registry).unwrap();
        let line = format!("millrace_job_panics_total{{task=\"{job}\"}} {count}\n");
        assert!(text.contains(&line), "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn tasks_follow_leadership_and_versions() {
    let node = Node::with_probe(Stop::Cancel);
    node.lead(&[GroupId(1)], 1);
    assert_eq!(node.events_after(1).await, ["0 start 1v1"]);
    node.lead(&[GroupId(1), GroupId(2)], 1);
    assert_eq!(node.events_after(1).await, ["1 start 2v1"]);
    node.lead(&[GroupId(2)], 1);
    assert_eq!(node.events_after(1).await, ["2 end 1v1"]);
    node.lead(&[GroupId(2)], 2);
    assert_eq!(node.events_after(1).await, ["3 end 2v1", "3 start 2v2"]);
    node.assert_panics("probe", 0);
}

#[tokio::test(start_paused = true)]
async fn a_panic_restarts_only_that_task_with_bounded_backoff() {
    let node = Node::with_probe(Stop::Cancel);
    node.lead(&[GroupId(1), PANICS], 1);
    let mut expected = vec!["0 start 1v1".to_owned()];
    expected.extend([0, 1, 3, 7, 15, 31, 61, 91].map(|second| format!("{second} start 7v1")));
    assert_eq!(node.events_after(100).await, expected);
    node.lead(&[GroupId(1)], 1);
    assert_eq!(node.events_after(100).await, [""; 0]);
    node.assert_panics("probe", 8);
}

#[tokio::test(start_paused = true)]
async fn backoff_resets_after_a_long_run() {
    let node = Node::new();
    let task = |events: Events| async move {
        events.push("start");
        sleep(Duration::from_secs(40)).await;
        panic!("planted");
    };
    node.supervisor.spawn("loop", node.events.clone(), task);
    let expected = ["0 start", "41 start", "82 start"];
    assert_eq!(node.events_after(100).await, expected);
    node.assert_panics("loop", 2);
}

#[tokio::test(start_paused = true)]
async fn without_restarts_a_panic_is_not_handled() {
    let mut node = Node::new();
    node.supervisor = node.supervisor.without_restarts();
    let task = |events: Events| async move {
        events.push("start");
        panic!("planted");
    };
    node.supervisor.spawn("loop", node.events.clone(), task);
    assert_eq!(node.events_after(100).await, ["0 start"]);
    node.assert_panics("loop", 0);
}

#[test]
fn a_new_catalog_is_a_change_even_at_the_same_revision() {
    let (mut leadership, mut seen) = (Leadership::default(), None);
    assert!(leadership.has_changed(&mut seen));
    assert!(!leadership.clone().has_changed(&mut seen));
    leadership.catalog = Arc::default();
    assert!(leadership.has_changed(&mut seen));
}

#[tokio::test(start_paused = true)]
async fn a_task_that_returns_is_not_restarted() {
    let node = Node::with_probe(Stop::Cancel);
    node.lead(&[RETURNS], 1);
    assert_eq!(node.events_after(100).await, ["0 start 8v1", "0 end 8v1"]);
}

#[tokio::test(start_paused = true)]
async fn stop_waits_for_graceful_tasks_and_cancels_late_ones() {
    let node = Node::with_probe(Stop::Graceful(Duration::from_secs(5)));
    node.lead(&[GroupId(1), HANGS], 1);
    assert_eq!(node.events_after(1).await, ["0 start 1v1", "0 start 9v1"]);
    // A task that was already stopping is joined too.
    node.lead(&[GroupId(1)], 1);
    assert_eq!(node.events_after(9).await, [""; 0]);
    node.supervisor.stop().await;
    assert_eq!(node.events.take(), ["12 end 1v1", "15 end 9v1"]);
}

#[tokio::test(start_paused = true)]
async fn dropping_the_supervisor_stops_its_tasks() {
    let node = Node::with_probe(Stop::Cancel);
    node.lead(&[HANGS], 1);
    assert_eq!(node.events_after(1).await, ["0 start 9v1"]);
    drop(node.supervisor);
    sleep(Duration::from_secs(1)).await;
    assert_eq!(node.events.take(), ["1 end 9v1"]);
}

#[tokio::test(start_paused = true)]
async fn a_leader_loop_survives_a_caught_panic_and_finishes_its_round() {
    let node = Node::new();
    let run = |events: Events, task: Task| async move {
        let caught = task.catch_panic::<()>(async { panic!("planted") }).await;
        assert!(matches!(caught, Err(ServiceError::Bug)));
        while task.pause(Duration::from_secs(1)).await {
            sleep(Duration::from_secs(3)).await;
            events.push("round");
        }
    };
    let (events, is_wanted) = (node.events.clone(), Leadership::leads_catalog);
    node.supervisor.spawn_while("loop", is_wanted, events, run);
    node.lead(&[GroupId::CATALOG], 1);
    assert_eq!(node.events_after(6).await, ["4 round"]);
    node.lead(&[], 1);
    assert_eq!(node.events_after(100).await, ["8 round"]);
    node.assert_panics("loop", 1);
}
