//! Alarm notifications by e-mail.

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::thread;
use std::time::Duration;

use millrace_tests::{Broker, Cli, Client, MailServer, assert_contains, cli};
use serde_json::{Value, json};

/// A broker that writes by the mail server of a URL.
fn broker(url: &str, further: &[(&str, &str)]) -> Broker {
    let mut broker = Broker::with_flags(&[]);
    broker.set("MILLRACE_SMTP_URL", url);
    broker.set("MILLRACE_SMTP_FROM", "Millrace <millrace@example.org>");
    for (variable, value) in further {
        broker.set(variable, value);
    }
    broker.restart();
    broker
}

/// What comes of trying a notifier with these addresses.
fn tried(client: &Client, to: &[&str]) -> Value {
    let put = client.put("/v1/notifiers/people", &json!({"email": {"to": to}}));
    assert!([200, 201].contains(&put.status), "{put:?}");
    let path = "/v1/notifiers/people/test";
    client.invoke(path, &json!({}))
}

#[test]
fn people_get_one_mail_each() {
    let server = MailServer::new(|_| None);
    let broker = broker(&format!("smtp://{}", server.listen()), &[]);
    let to = ["ann@example.org", "joe@example.org"];
    let answer = tried(&broker.client(), &to);
    assert_eq!(answer["told"], true, "{answer}");
    let mut mails = server.mails();
    mails.sort_by(|one, next| one.to.cmp(&next.to));
    assert_eq!([&*mails[0].to, &*mails[1].to], [[to[0]], [to[1]]]);
    assert_eq!(mails[0].text, mails[1].text);
    assert_eq!(mails[0].field("From"), "Millrace <millrace@example.org>");
    assert_eq!(mails[0].field("To"), "ann@example.org, joe@example.org");
    assert_eq!(mails[0].field("Subject"), "people test notification");
    let id = mails[0].field("Message-ID");
    assert!(
        id.starts_with("<alarm_") && id.ends_with("@example.org>"),
        "{id}"
    );
}

#[test]
fn a_notifier_test_reports_the_error_of_the_mail_server() {
    let server = MailServer::new(|command| match command {
        "RCPT TO:<gone@example.org>" => Some("550 nobody has this name".to_owned()),
        "RCPT TO:<busy@example.org>" => Some("451 later".to_owned()),
        "RCPT TO:<long@example.org>" => Some("x".repeat(10_000_000)),
        "RCPT TO:<slow@example.org>" => {
            thread::sleep(Duration::from_secs(60));
            None
        }
        _ => None,
    });
    let broker = broker(&format!("smtp://{}", server.listen()), &[]);
    let client = broker.client();
    for (address, reason) in [
        (
            "gone@example.org",
            "gone@example.org: permanent error (550): nobody has this name",
        ),
        ("busy@example.org", "(451)"),
        ("long@example.org", "long"),
        ("slow@example.org", "did not respond within 15 s"),
    ] {
        let answer = tried(&client, &["ann@example.org", address]);
        let said = answer["reason"].as_str().unwrap_or("");
        assert!(said.contains(reason), "{address}: {answer}");
    }
    // Whoever can be told is told.
    let mails = server.mails();
    assert!(
        mails.iter().all(|mail| mail.to == ["ann@example.org"]),
        "{mails:?}"
    );
    assert_eq!(mails.len(), 4);
    client
        .put(
            "/v1/notifiers/n",
            &json!({"email": {"to": ["a@b.org\r\nRCPT TO:<c@d.org>"]}}),
        )
        .refused(400, "invalid_value");
    let without = Broker::start();
    let answer = tried(&without.client(), &["ann@example.org"]);
    assert!(
        answer["reason"]
            .as_str()
            .is_some_and(|it| it.contains("smtp_url")),
        "{answer}"
    );
}

/// A certificate that says `localhost` for itself, and its key.
fn certificate(folder: &Path) -> [PathBuf; 2] {
    let request = "req -x509 -newkey rsa:2048 -nodes -days 30 -subj /CN=mail \
                   -addext subjectAltName=DNS:localhost \
                   -addext basicConstraints=critical,CA:FALSE -keyout k.pem -out c.pem";
    Cli::program("openssl").line(request).dir(folder).ok();
    ["c.pem", "k.pem"].map(|name| folder.join(name))
}

/// `openssl` for one client, and its port: it hands on what the client says in TLS.
fn tls_server([certificate, key]: &[PathBuf; 2]) -> (Child, u16) {
    let port = {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        listener.local_addr().expect("its address").port()
    };
    let server = millrace_tests::command("openssl")
        .args([
            "s_server",
            "-quiet",
            "-naccept",
            "1",
            "-accept",
            &port.to_string(),
        ])
        .args([
            "-cert".as_ref(),
            certificate.as_os_str(),
            "-key".as_ref(),
            key.as_os_str(),
        ])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("openssl can be run");
    (server, port)
}

#[test]
#[ignore = "needs openssl; run by tests/run integration"]
fn the_password_goes_to_a_server_that_is_trusted_and_is_shown_nowhere() {
    let folder = tempfile::TempDir::new().expect("a temporary folder");
    let [certificate, key] = certificate(folder.path());
    let (mut tls, port) = tls_server(&[certificate.clone(), key]);
    let (from, to) = (
        tls.stdout.take().expect("piped"),
        tls.stdin.take().expect("piped"),
    );
    let server = MailServer::new(|command| {
        // `millrace`, `p@ss`.
        let login = "AUTH PLAIN AG1pbGxyYWNlAHBAc3M=";
        (command.starts_with("AUTH") && command != login).then(|| "535 no".to_owned())
    });
    let serving = server.clone();
    let serving = thread::spawn(move || serving.serve(from, to));
    let url = format!("smtps://millrace:p%40ss@localhost:{port}");
    let trusted = certificate.to_str().expect("text");
    let broker = broker(
        &url,
        &[
            ("SSL_CERT_FILE", trusted),
            ("MILLRACE_LOG", "debug,millrace=debug"),
        ],
    );
    let answer = tried(&broker.client(), &["ann@example.org"]);
    assert_eq!(answer["told"], true, "{answer}\n{}", broker.log());
    assert_eq!(server.mails().len(), 1);
    serving.join().expect("it served one client");
    drop(tls.kill());
    tls.wait().expect("openssl has ended");
    let show = cli("config show --output json").env("MILLRACE_SMTP_URL", &url);
    let show = show.env("MILLRACE_SMTP_FROM", "millrace@example.org");
    let shown = show.run().stdout;
    assert_contains(&shown, &format!("smtps://***@localhost:{port}"));
    for text in [shown, broker.log()] {
        assert!(!text.contains("p%40ss") && !text.contains("p@ss"), "{text}");
    }
    // Everybody on the machine sees flags.
    let flag = cli("config show --smtp-from millrace@example.org --smtp-url").arg(&url);
    assert!(flag.run().failed().contains("MILLRACE_SMTP_URL"));
}

/// The commands that a server without STARTTLS gets for one notification, and the result.
fn commands(url: impl Fn(&str) -> String) -> (Vec<String>, Value) {
    let (sender, commands) = std::sync::mpsc::channel();
    let server = MailServer::new(move |command| {
        drop(sender.send(command.to_owned()));
        None
    });
    let broker = broker(&url(&server.listen()), &[]);
    let result = tried(&broker.client(), &["ann@example.org"]);
    (commands.try_iter().collect(), result)
}

#[test]
fn the_greeting_names_the_senders_domain_or_the_path_of_the_url() {
    for (path, greeting) in [("", "EHLO example.org"), ("/a.example", "EHLO a.example")] {
        let (commands, _) = commands(|server| format!("smtp://{server}{path}"));
        assert_eq!(commands[1], greeting);
    }
}

#[test]
fn opportunistic_tls_sends_no_password_in_the_clear() {
    let (sent, result) = commands(|server| format!("smtp://ann:pw@{server}?tls=opportunistic"));
    assert!(!sent.iter().any(|it| it.starts_with("AUTH")), "{sent:?}");
    assert_contains(&result["reason"].to_string(), "STARTTLS");
    let (_, result) = commands(|server| format!("smtp://{server}?tls=opportunistic"));
    assert_eq!(result["told"], true, "{result}");
}
