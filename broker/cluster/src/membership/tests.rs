//! Tests of peer admission.

use std::sync::mpsc;

use std::time::Duration;

use millrace_model::FormatVersion;

use super::handshake::Welcome;
use super::*;

fn membership(node: u64, list: &[(u64, &str)]) -> (tempfile::TempDir, MembershipView) {
    let dir = millrace_tests::fast_temp_dir().expect("a directory");
    let mut options = ClusterOptions::new(dir.path(), node);
    let list = list.iter().map(|(node, at)| (*node, (*at).to_owned()));
    options.members = list.collect();
    options.format_version_max = FormatVersion::REHEARSAL;
    let identity = IdentityFile::open(dir.path(), node, options.format_version_max, None);
    (dir, MembershipView::new(identity.expect("new"), &options))
}

fn reason(result: Result<Welcome, Refused>) -> String {
    result.expect_err("refused").reason
}

const LIST: &[(u64, &str)] = &[(1, "a:1"), (2, "b:2")];

#[test]
fn founders_agree_on_the_list_and_each_has_its_own_number() {
    let ((_one, one), (_two, two)) = (membership(1, LIST), membership(2, LIST));
    let welcome = two
        .admit(&one.hello(2, None, Purpose::Greeting))
        .expect("admitted");
    assert_eq!((welcome.node, welcome.cluster), (2, None));
    assert_eq!(two.founding.all_heard().map(|all| all.len()), Some(2));
    let (_third, third) = membership(1, &[(1, "a:1"), (2, "c:2")]);
    let said = reason(two.admit(&third.hello(2, None, Purpose::Greeting)));
    assert!(said.contains("node 2 has b:2, node 1 has c:2"), "{said}");
    let (_again, again) = membership(1, LIST);
    let said = reason(two.admit(&again.hello(2, None, Purpose::Greeting)));
    assert!(said.contains("two nodes are started as node 1"), "{said}");
    let (_same, same) = membership(2, LIST);
    let said = reason(two.admit(&same.hello(2, None, Purpose::Greeting)));
    assert!(said.contains("two nodes are started as node 2"), "{said}");
    let said = reason(two.admit(&one.hello(3, None, Purpose::Greeting)));
    assert!(said.contains("this is node 2, not node 3"), "{said}");
}

#[test]
fn a_cluster_admits_only_its_members_with_their_own_data() {
    let ((_one, one), (_two, two)) = (membership(1, LIST), membership(2, LIST));
    one.hear(2, two.own.incarnation).expect("heard");
    let founders = one.founding.all_heard().expect("both");
    let cluster = ClusterId::of(&founders);
    one.join(cluster, founders.clone()).expect("joined");
    one.members.set(founders.clone());
    one.admit(&two.hello(1, None, Purpose::Control))
        .expect("a member");
    let (_lost, lost) = membership(2, LIST);
    let said = reason(one.admit(&lost.hello(1, None, Purpose::Control)));
    assert!(said.contains("its disk was replaced"), "{said}");
    let (_new, new) = membership(3, LIST);
    let said = reason(one.admit(&new.hello(1, None, Purpose::Greeting)));
    assert!(said.contains("cluster add 3="), "{said}");
    let hello = one.hello(2, Some(two.own.incarnation), Purpose::Control);
    assert!(lost.admit(&hello).is_err(), "known with other data");
    two.admit(&hello).expect("taken in");
    assert_eq!(two.own.cluster_now(), Some(cluster));
    let lacks = two.waits_for().expect("not ready without the members");
    assert!(lacks.contains("members"), "{lacks}");
    assert_eq!(one.waits_for(), None);
    new.join(ClusterId::of(&BTreeMap::new()), BTreeMap::new())
        .expect("another");
    let said = reason(one.admit(&new.hello(1, None, Purpose::Control)));
    assert!(said.contains("of cluster"), "{said}");
}

/// A stalled disk keeps the identity locked. The only worker thread, as on two cores, must still
/// run all other tasks.
#[test]
fn persisting_the_identity_blocks_no_reader() {
    const SOON: Duration = Duration::from_secs(20);
    let (_dir, membership) = membership(1, &[]);
    let membership = Arc::new(membership);
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .build()
        .expect("a runtime");
    let identity = membership.own.identity.lock();

    let (tell, told) = mpsc::channel();
    let (writer, begun) = (Arc::clone(&membership), tell.clone());
    let written = runtime.spawn(async move {
        begun.send("it writes").expect("somebody listens");
        writer.formats.record(FormatVersion::REHEARSAL)
    });
    assert_eq!(told.recv_timeout(SOON), Ok("it writes"));
    let asked = Arc::clone(&membership);
    runtime.spawn(async move {
        assert_eq!(asked.formats.versions().recorded, FormatVersion::MIN);
        asked.formats.apply(FormatVersion::MIN).expect("known");
        tell.send("answered").expect("somebody listens");
    });
    assert_eq!(told.recv_timeout(SOON), Ok("answered"));
    assert!(!written.is_finished(), "its disk hangs");

    drop(identity);
    let written = runtime.block_on(written).expect("no panic");
    written.expect("written");
    assert_eq!(
        membership.formats.versions().recorded,
        FormatVersion::REHEARSAL
    );
}
