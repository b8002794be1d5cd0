//! A new user's first steps at a terminal: the greeting, the first commands, and common mistakes.

use millrace_tests::{
    Broker, Cli, Terminal, assert_contains, assert_contains_all, cli, closed_address, millrace,
};

use crate::scene::{cli_stdout, refused};

#[test]
fn the_first_commands_work_without_flags() {
    let broker = Broker::start();
    cli_stdout(&broker, &["topic", "create", "t"]);
    cli_stdout(&broker, &["queue", "create", "q"]);
    cli_stdout(&broker, &["subscription", "create", "t", "s", "--to", "q"]);
    cli_stdout(&broker, &["publish", "t", "{\"a\":1}"]);
    cli_stdout(&broker, &["send", "q", "two words"]);
    let shown = cli_stdout(&broker, &["queue", "show", "q"]);
    assert!(
        shown.starts_with("q: 2 ready, 0 leased, 0 delayed"),
        "{shown}"
    );
    let received = broker.cli("receive q --max 2 --ack --output json").ok();
    let received: serde_json::Value = serde_json::from_str(&received).expect("JSON");
    for (at, (content_type, data)) in [
        ("application/json", serde_json::json!({"a": 1})),
        ("text/plain; charset=utf-8", serde_json::json!("two words")),
    ]
    .into_iter()
    .enumerate()
    {
        let event = &received["messages"][at]["event"];
        assert_eq!(event["datacontenttype"], content_type, "{received}");
        assert_eq!(event["data"], data, "{received}");
    }
}

#[test]
fn a_thing_that_exists_is_not_changed_by_its_creation() {
    let broker = Broker::start();
    let create = ["queue", "create", "q", "--visibility-seconds", "60"];
    assert_eq!(cli_stdout(&broker, &create), "queue q created\n");
    assert_eq!(cli_stdout(&broker, &create), "queue q already exists\n");
    assert_eq!(
        cli_stdout(&broker, &create[..3]),
        "queue q already exists\n"
    );
    let other = ["queue", "create", "q", "--visibility-seconds", "5"];
    let refusal = refused(&broker, &other);
    assert_contains(&refusal, "visibility_seconds is 60, not 5");
    let shown = cli_stdout(&broker, &["queue", "show", "q", "--output", "json"]);
    assert!(shown.contains("\"visibility_seconds\": 60"), "{shown}");
}

#[test]
fn the_command_that_acknowledges_is_printed_to_be_copied() {
    let broker = Broker::start();
    cli_stdout(&broker, &["queue", "create", "q"]);
    cli_stdout(&broker, &["send", "q", "1"]);
    cli_stdout(&broker, &["send", "q", "2"]);
    let received = cli_stdout(&broker, &["receive", "q", "--max", "2"]);
    let start = "Acknowledge: millrace ";
    let line = received.lines().find_map(|line| line.strip_prefix(start));
    let words: Vec<&str> = line.expect("a command").split(' ').collect();
    assert_eq!(cli_stdout(&broker, &words), "2 acked\n");
}

#[test]
fn a_content_type_given_as_a_header_is_the_only_one() {
    let broker = Broker::start();
    cli_stdout(&broker, &["queue", "create", "q"]);
    let xml = "content-type=application/xml";
    cli_stdout(&broker, &["send", "q", "<a/>", "--header", xml]);
    let received = cli_stdout(&broker, &["receive", "q", "--output", "json"]);
    let received: serde_json::Value = serde_json::from_str(&received).expect("JSON");
    let event = &received["messages"][0]["event"];
    assert_eq!(event["datacontenttype"], "application/xml", "{received}");
}

#[test]
fn an_empty_listing_prints_a_sentence() {
    let broker = Broker::start();
    cli_stdout(&broker, &["topic", "create", "empty"]);
    cli_stdout(&broker, &["queue", "create", "empty"]);
    let cases: [(&[&str], &str); 6] = [
        (
            &["plugin", "list", "--prefix", "x"],
            "no name begins with x",
        ),
        (&["queue", "list", "--prefix", "x"], "no name begins with x"),
        (
            &["subscription", "list", "empty"],
            "empty has no subscriptions",
        ),
        (&["receive", "empty"], "no event is ready in empty"),
        (&["queue", "peek", "empty"], "empty is empty"),
        (
            &["publish", "empty", "x", "--explain"],
            "the topic has no subscription",
        ),
    ];
    for (line, words) in cases {
        let text = cli_stdout(&broker, line);
        assert!(text.contains(words), "{line:?}: {text}");
        assert!(!text.contains('│'), "{line:?}: {text}");
    }
}

#[test]
fn the_token_of_a_key_can_go_into_a_file() {
    let broker = Broker::start();
    cli_stdout(&broker, &["user", "create", "ann"]);
    let token = cli_stdout(&broker, &["key", "create", "ann"]);
    assert!(token.starts_with("mrt_"), "{token}");
    assert_eq!(token.split_whitespace().count(), 1, "{token}");
}

#[test]
fn subscriptions_are_listed_with_and_without_a_topic() {
    let broker = Broker::start();
    let list = ["subscription", "list"];
    assert!(cli_stdout(&broker, &list).starts_with("there are no subscriptions"));
    cli_stdout(&broker, &["queue", "create", "q"]);
    for topic in ["news", "orders"] {
        cli_stdout(&broker, &["topic", "create", topic]);
        cli_stdout(
            &broker,
            &["subscription", "create", topic, "all", "--to", "q"],
        );
    }
    let all = cli_stdout(&broker, &list);
    assert!(all.contains("news") && all.contains("orders"), "{all}");
    let of_one = cli_stdout(&broker, &["subscription", "list", "news"]);
    assert!(!of_one.contains("orders"), "{of_one}");
}

#[test]
fn a_closed_stderr_changes_no_exit_code() {
    let broker = Broker::start();
    // `true` has ended before the command complains.
    let line = "(sleep 0.5; exec $0 queue show none) 2>&1 | true; exit ${PIPESTATUS[0]}";
    let bash = Cli::program("bash").args(["-c", line]).arg(millrace());
    bash.env("MILLRACE_SERVER", broker.url()).run().exits(1);
}

#[test]
fn usage_errors_suggest_a_remedy() {
    let broker = Broker::start();
    cli_stdout(&broker, &["queue", "create", "q"]);
    let secure = format!("https://{}", closed_address());
    let cases: [(&[&str], &str); 10] = [
        (&["publish", "q", "x"], "millrace send"),
        (&["send", "q", "{\"a\":", "1}"], "single quotes"),
        (&["send", "none", "x"], "millrace queue create"),
        (&["alarm", "delete", "queue-waits"], "--enabled false"),
        (&["receive", "q", "--max-messages", "3"], "'--max'"),
        (&["subscription", "create", "t", "s"], "--to QUEUE"),
        (&["queue", "list", "--server", &secure], "http"),
        (
            &["queue", "list", "--server", closed_address()],
            "millrace serve",
        ),
        (&["serve", "--listen", "7440"], ":7440"),
        (&["serve", "--cluster", "1=:7441"], "a host and a port"),
    ];
    for (line, advice) in cases {
        let text = refused(&broker, line);
        assert!(text.contains(advice), "{line:?}: {text}");
    }
    let text = refused(&broker, &["receive", "q", "--max", "5000"]);
    assert!(!text.contains("`pointer`"), "{text}");
    let note = broker.cli("queue create q.fifo").run().stderr;
    assert!(note.contains("--kind fifo"), "{note}");
}

#[test]
#[ignore = "needs the program `script`; run by tests/run integration"]
fn a_person_is_greeted_and_the_log_follows() {
    let folder = tempfile::tempdir().expect("a folder");
    let data = folder.path().join("data");
    let flags = "--peer-listen 127.0.0.1:0 --listen localhost:0";
    let mut broker = Terminal::start(&format!("serve --data {} {flags}", data.display()));
    let text = broker.wait_for("listening on http://127.0.0.1:");
    let greeting = format!("  data       {}\n", data.display());
    assert_contains_all(
        &text,
        &[
            "listening on http://127.0.0.1:",
            &greeting,
            " receive hello --ack\n",
        ],
    );
    let server = text
        .split("export MILLRACE_SERVER=")
        .nth(1)
        .expect("another port");
    let server = server.lines().next().expect("a line").to_owned();
    let steps = text
        .lines()
        .filter(|line| line.contains(" hello "))
        .map(str::trim);
    let script = steps.collect::<Vec<_>>().join("\n");
    let bash = Cli::program("bash").args(["-ec", &script]);
    let printed = bash.env("MILLRACE_SERVER", server).ok();
    assert!(printed.contains("{\"a\":1}"), "{script}: {printed}");
    broker.press("\x03");
    let all = broker.wait_for("stopped");
    assert!(broker.succeeds());
    let (before, after) = all.split_once("The log follows.").expect("a greeting");
    assert!(!before.contains("INFO") && after.contains("INFO"), "{all}");
}

#[test]
fn a_program_that_starts_a_broker_gets_one_line() {
    let mut broker = Broker::idle(&["--listen", "127.0.0.1:0", "--log-format", "json"]);
    broker.set("MILLRACE_PEER_LISTEN", "localhost:0");
    broker.restart();
    broker.stop();
    let log = broker.log();
    let (lines, other): (Vec<_>, Vec<_>) = log
        .lines()
        .partition(|line| line.starts_with("listening on http://"));
    assert_eq!(lines.len(), 1, "{log}");
    let data = broker.data().to_str().expect("text");
    let first = other.first().expect("a log");
    assert!(first.contains(data), "the log names the data first: {log}");
    let warns = log.contains("this build is not optimized");
    assert_eq!(warns, cfg!(debug_assertions), "{log}");
    for line in other {
        let object: Result<serde_json::Value, _> = serde_json::from_str(line);
        assert!(object.is_ok(), "{line}");
    }
}

#[test]
fn a_second_broker_on_the_same_port_or_data_gets_a_remedy() {
    let broker = Broker::start();
    let free = ["--peer-listen", "127.0.0.1:0"];
    let data = broker.data().to_str().expect("text");
    let unused = tempfile::tempdir().expect("a folder");
    let taken = [
        &[
            "serve",
            "--data",
            unused.path().to_str().expect("text"),
            "--listen",
            broker.address(),
        ][..],
        &free,
    ];
    let text = refused(&broker, &taken.concat());
    assert!(text.contains("another broker"), "{text}");
    let used = [
        &["serve", "--data", data, "--listen", ":0", "--allow-no-auth"][..],
        &free,
    ];
    let text = refused(&broker, &used.concat());
    assert!(text.contains(data), "{text}");
}

#[test]
fn likely_first_commands_work_or_suggest_a_remedy() {
    let (broker, dir) = (Broker::start(), tempfile::TempDir::new().unwrap());
    let run = |line: &str| cli(line).server(broker.url()).dir(dir.path()).run();
    run("subscription create orders/all --to q --create-missing").ok();
    for verb in ["show", "pause", "resume", "delete"] {
        run(&format!("subscription {verb} orders/all")).ok();
    }
    let hook = closed_address();
    run(&format!("queue create hook --push-url http://{hook}")).ok();
    assert!(!run("queue list").ok().contains("true"));
    run("queue pause hook").ok();
    assert!(run("queue list").ok().contains("true"));

    std::fs::write(dir.path().join("route.jq"), "a-long-secret-or-expression").unwrap();
    let refused = run("subscription create orders s --to q --jq route.jq").exits(2);
    assert!(refused.stderr.contains("--jq-file"), "{}", refused.stderr);
    let stripe = "topic create paid --webhook stripe --webhook-secret-file route.jq";
    let note = run(stripe).exits(0).stderr;
    assert!(note.contains("--deduplication-seconds 259200"), "{note}");
}
