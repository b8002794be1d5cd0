//! Clients that send through all nodes while leaders change and nodes die: what was acknowledged is
//! there, and nothing that was never sent.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use millrace_model::ports::MemberChange;
use millrace_model::{
    ClusterAdmin as _, GroupId, Outcome, QueueId, ReplicatedLog as _, Unavailable,
};

use super::client::{depth, receive_some, send_text};
use super::life::{ack, send_proposal};
use super::rig::TestCluster;
use crate::Cluster;

/// What one client has sent: all of it, and what was acknowledged.
#[derive(Default)]
struct History {
    sent: BTreeSet<String>,
    acknowledged: BTreeSet<String>,
}

/// Sends numbered messages through `node` until it is told to end, each once.
async fn client(node: Arc<Cluster>, name: String, queue: QueueId, end: Arc<AtomicBool>) -> History {
    let mut history = History::default();
    for number in 0.. {
        if end.load(Ordering::Relaxed) {
            break;
        }
        let text = format!("{name} {number}");
        let payloads = vec![Bytes::from(text.clone())];
        history.sent.insert(text.clone());
        let sent = node.commit(GroupId::DATA, send_proposal(queue, payloads));
        match sent.await {
            Ok(Outcome::Accepted(_)) => {
                history.acknowledged.insert(text);
            }
            Ok(other) => panic!("{other:?}"),
            Err(Unavailable::NoQuorum | Unavailable::NotReady(_)) => {
                // Surely not there: it must not come out.
                history.sent.remove(&text);
            }
            Err(Unavailable::OutcomeUnknown) => {}
            Err(other) => panic!("{other}"),
        }
    }
    history
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_acknowledged_under_load_and_leader_changes_are_stored_once() {
    let mut rig = TestCluster::formed(3).await;
    let orders = rig.create_orders().await;
    let end = Arc::new(AtomicBool::new(false));
    // The node that is killed serves no client of its own.
    let victim = rig.leader().await;
    let nodes: Vec<_> = (1..=3).filter(|node| *node != victim).collect();
    let clients: Vec<_> = (0..6)
        .map(|number| {
            let node = rig.running[&nodes[number % 2]].clone();
            let name = format!("client {number}");
            tokio::spawn(client(node, name, orders, Arc::clone(&end)))
        })
        .collect();
    for to in [nodes[0], nodes[1], victim] {
        tokio::time::sleep(Duration::from_millis(400)).await;
        let change = MemberChange::Transfer {
            node: to,
            group: Some(GroupId::DATA),
        };
        // Under load the one that is to lead may be too slow; another one leads then.
        let _ = rig.running[&nodes[0]].change_members(change).await;
    }
    tokio::time::sleep(Duration::from_millis(400)).await;
    rig.kill(victim).await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    end.store(true, Ordering::Relaxed);
    let mut all = History::default();
    for client in clients {
        let history = client.await.unwrap();
        all.sent.extend(history.sent);
        all.acknowledged.extend(history.acknowledged);
    }
    rig.settle().await;
    let node = rig.follower().await;
    let mut found = BTreeSet::new();
    while depth(&node, orders).await > 0 {
        let messages = receive_some(&node, orders, 1000).await;
        for message in &messages {
            let text = String::from_utf8(message.event.to_vec()).unwrap();
            assert!(
                all.sent.contains(&text),
                "{text:?} was refused, or never sent"
            );
            assert!(found.insert(text), "doubled");
        }
        ack(&node, orders, &messages).await;
    }
    println!(
        "sent {}, acknowledged {}, found {}",
        all.sent.len(),
        all.acknowledged.len(),
        found.len()
    );
    assert!(!all.acknowledged.is_empty());
    let lost: Vec<_> = all.acknowledged.difference(&found).collect();
    assert!(lost.is_empty(), "acknowledged and lost: {lost:?}");
    rig.assert_equal().await;
    drop(node);
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn five_nodes_survive_the_loss_of_two() {
    let mut rig = TestCluster::formed(5).await;
    let orders = rig.create_orders().await;
    for text in ["one", "two", "three"] {
        send_text(rig.follower().await.as_ref(), orders, text).await;
        if text != "three" {
            let leader = rig.leader().await;
            rig.kill(leader).await;
            rig.settle().await;
        }
    }
    let got = receive_some(rig.follower().await.as_ref(), orders, 10).await;
    assert_eq!(got.len(), 3);
    rig.assert_equal().await;
    rig.stop().await;
}
