//! `millrace doctor`, the origins of settings, and systemd.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use millrace_tests::{
    Broker, Cli, Client, Cluster, IDEAL_DISK, LoopDisk, assert_contains, cli, closed_address,
    eventually,
};
use serde_json::{Value, json};

use crate::scene::{queue, queue_with, send};

/// The codes of what the doctor finds, and whether something is to be done.
fn findings(words: &[&str], url: &str) -> (Vec<String>, bool) {
    let words = [&["doctor"], words, &["--server", url, "--output", "json"]].concat();
    let output = Cli::new(&words).run();
    let told: Value = serde_json::from_str(&output.stdout).unwrap_or_else(|error| {
        panic!("{error}: {output:?}");
    });
    let findings = told["findings"].as_array().expect("a list").iter();
    let codes = findings.map(|finding| finding["code"].as_str().expect("a code").to_owned());
    (codes.collect(), output.code == Some(1))
}

#[test]
fn the_doctor_finds_what_is_wrong_and_nothing_else() {
    let broker = Broker::start();
    let client = broker.client();
    assert_eq!(findings(&[], broker.url()), (Vec::new(), false));
    queue_with(&client, "q", &json!({"max_entries": 2}));
    assert_eq!(findings(&[], broker.url()), (Vec::new(), false));
    for number in 0..2 {
        send(&client, "q", &json!(number));
    }
    let full = (vec!["full".to_owned()], true);
    assert_eq!(findings(&[], broker.url()), full);
    let away = format!("http://{}", closed_address());
    let away = ["--node", &away];
    let (codes, _) = findings(&away, broker.url());
    assert_eq!(codes, ["node_silent", "full"]);
}

/// Other tests run on the host's disk, and rely on this to expect no finding.
#[test]
#[ignore = "needs root; run by tests/run disks"]
fn a_nearly_full_disk_is_a_finding_unless_the_harness_hides_it() {
    let disk = LoopDisk::make(32 << 10);
    let ballast = Cli::program("fallocate").line("--length 28G ballast");
    ballast.dir(disk.path()).ok();
    let mut broker = Broker::start_in(&disk.path().join("data"));
    eventually("the finding", Duration::from_secs(60), || {
        findings(&[], broker.url()).0.contains(&"placement".into())
    });
    let codes = findings(&[], broker.url()).0;
    assert_eq!(codes.iter().filter(|it| *it == "placement").count(), 1);
    let diagnosis = broker.client().get("/v1/diagnosis").with(200).text();
    assert!(diagnosis.contains(r#""code":"placement""#), "{diagnosis}");
    broker.kill();
    broker.set(IDEAL_DISK, "1");
    broker.restart();
    let client = broker.client();
    let metrics = client.metrics();
    assert_contains(&metrics, "\nmillrace_disk_free_ratio 1.0\n");
    let plan = client.read("/v1/cluster/plan");
    assert_eq!(plan["warnings"], json!([]), "{plan}");
}

/// The node that is left can be asked, and tells who is missing.
#[test]
fn the_doctor_helps_when_most_nodes_are_gone() {
    let mut cluster = Cluster::start(3);
    let url = cluster.url(1);
    queue(&cluster.client(1), "q");
    cluster.node(2).kill();
    cluster.node(3).kill();
    cluster.wait("the two that are missing", |_| {
        let (codes, is_ill) = findings(&[], &url);
        let away = codes.iter().filter(|code| *code == "node_away").count();
        let is_told = ["not_ready", "queues_unseen"].map(|it| codes.iter().any(|code| code == it));
        (away == 2 && is_ill && is_told == [true; 2]).then_some(())
    });
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("bundle.json");
    let name = file.to_str().expect("text");
    cli("doctor bundle").arg(name).server(&url).ok();
    let text = fs::read_to_string(&file).expect("readable");
    assert!(text.contains("millrace_log_full 0"), "{text}");
}

#[test]
fn a_bundle_has_no_events_and_no_secrets() {
    let broker = Broker::start();
    let client = broker.client();
    let url = format!("http://{}/swordfish?key=swordfish", closed_address());
    let push = json!({"url": url, "paused": true});
    queue_with(&client, "q", &json!({ "push": push }));
    send(&client, "q", &json!("swordfish"));
    let folder = tempfile::tempdir().expect("a folder");
    let (log, file) = (folder.path().join("log"), folder.path().join("bundle.json"));
    fs::write(&log, "a request with mrt_1_swordfish came\n").expect("written");
    let (log, name) = (log.to_str().expect("text"), file.to_str().expect("text"));
    let bundle = cli("doctor bundle").args([name, "--log", log]);
    bundle.server(broker.url()).ok();
    let text = fs::read_to_string(&file).expect("readable");
    assert!(!text.contains("swordfish"), "{text}");
    let bundle: Value = serde_json::from_str(&text).expect("JSON");
    assert_eq!(bundle["queues"]["q"]["ready"], 1);
    let node = &bundle["nodes"][broker.address()];
    assert!(
        node["metrics"]
            .as_str()
            .is_some_and(|text| text.contains("millrace_log_full 0"))
    );
    drop(broker);
    look_at(name);
}

/// The console shows the broker, which is gone.
fn look_at(bundle: &str) {
    let mut console = cli("console --bundle").arg(bundle).spawn();
    let said = console.stdout.take().expect("piped");
    let mut line = String::new();
    BufReader::new(said).read_line(&mut line).expect("text");
    let url = line
        .strip_prefix("listening on ")
        .and_then(|it| it.split_once("/console/"));
    let client = Client::new(url.expect("an address").0);
    let page = client.get("/console/").with(200).text();
    let queue = client.read("/v1/queues/q");
    let past = client.read("/v1/history?object=queue:q");
    let live = client.read("/v1/live?watch=queue:q")["objects"].take();
    client.delete("/v1/queues/q").refused(403, "forbidden");
    console.kill().expect("it runs");
    console.wait().expect("it ends");
    assert!(page.contains("<html"), "{page}");
    assert_eq!(queue["counters"]["ready"], 1);
    // It was sent after the last sample of the past.
    assert_eq!(live["queue:q"]["ready"], 1, "{live}");
    assert!(past["objects"]["queue:q"]["ready"].is_array(), "{past}");
}

#[test]
fn settings_show_their_source() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("millrace.toml");
    fs::write(&file, "# Ours\nnode = 7\nlisten = \"127.0.0.1:1\"\n").expect("written");
    let file = file.to_str().expect("text");
    let show = cli("config show --origin --output json --listen 127.0.0.1:2 --config");
    let told = show.arg(file).env("MILLRACE_THREADS", "3").run().json();
    let settings = told["settings"].as_array().expect("a list");
    for (setting, value, origin) in [
        ("node", json!(7), format!("{file}:2")),
        ("listen", json!("127.0.0.1:2"), "--listen".to_owned()),
        ("threads", json!(3), "MILLRACE_THREADS".to_owned()),
        ("no_docs", json!(false), "default".to_owned()),
    ] {
        let shown = json!({"setting": setting, "value": value, "origin": origin});
        assert!(settings.contains(&shown), "{shown}: {settings:#?}");
    }
}

#[test]
fn the_debug_log_names_refused_requests_without_raft_noise() {
    let mut broker = Broker::idle(&["--listen", "127.0.0.1:0"]);
    broker.set("MILLRACE_LOG", "debug");
    broker.restart();
    let client = broker.client();
    let id = [("x-request-id", "order-7")];
    let answer = client.call("GET", "/v1/queues/none", &id, None);
    assert_eq!(answer.expect("an answer").status, 404);
    let is_told = |line: &str| line.contains("order-7") && line.contains("queue_not_found");
    let log = broker.log();
    assert!(log.lines().any(is_told), "{log}");
    assert!(!log.contains("openraft"), "{log}");
}

#[test]
fn systemd_hears_that_the_broker_is_ready_lives_and_stops() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("notify");
    let socket = UnixDatagram::bind(&path).expect("a socket");
    socket
        .set_read_timeout(Some(Duration::from_secs(20)))
        .expect("set");
    let hear = || {
        let mut bytes = [0; 4_096];
        let length = socket.recv(&mut bytes).expect("the broker says something");
        String::from_utf8_lossy(&bytes[..length]).into_owned()
    };
    let mut broker = Broker::idle(&["--listen", "127.0.0.1:0"]);
    broker.set("NOTIFY_SOCKET", path.to_str().expect("text"));
    broker.set("WATCHDOG_USEC", "600000");
    broker.restart();
    while !hear().contains("READY=1") {}
    for _ in 0..3 {
        assert!(hear().contains("WATCHDOG=1"), "it lives");
    }
    assert!(broker.stop().success());
    while !hear().contains("STOPPING=1") {}
}

#[test]
fn a_damaged_node_prints_a_repair_command_that_works() {
    let mut cluster = Cluster::start(3);
    let url = cluster.url(1);
    let client = cluster.client(1);
    queue(&client, "q");
    send(&client, "q", &json!(1));
    let (member, data) = (cluster.member(3), cluster.node(3).data().to_path_buf());
    let data = data.to_str().expect("text").to_owned();
    let words = ["replace", &member, "--data", &data, "--wait", "60"];
    let said = cluster.command(1, &words).stderr;
    assert!(said.contains("stop it first"), "{said}");
    cluster.node(3).kill();
    fs::remove_dir_all(format!("{data}/log")).expect("removed");
    assert!(cluster.node(3).try_restart().is_err());
    let log = cluster.node(3).log();
    let command = format!("millrace cluster replace {member} --data {data} --server ");
    assert!(log.contains(&command), "{log}");
    let replaced = std::thread::scope(|scope| {
        let replace = cli("cluster").args(words).env("MILLRACE_SERVER", &url);
        let replaced = scope.spawn(|| replace.run());
        let identity = format!("{data}/identity");
        while fs::exists(&identity).expect("looked") && !replaced.is_finished() {
            std::thread::sleep(Duration::from_millis(20));
        }
        cluster.node(3).restart();
        replaced.join().expect("no panic")
    });
    replaced.ok();
    cluster.wait_until_level();
}
