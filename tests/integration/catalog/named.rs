//! Each named resource has a command, a script, a console page and documentation.

use millrace_tests::{Broker, Cli, cli, repository};

/// Whether a file below `path`, other than the generated API types, contains `text`.
fn is_in(path: &str, text: &str) -> bool {
    let grep = Cli::program("grep").args(["-rqF", "--exclude=schema.d.ts", text]);
    grep.arg(repository().join(path)).run().is_ok()
}

#[test]
fn each_named_resource_has_a_command_a_script_a_page_and_docs() {
    let broker = Broker::start();
    let document = broker.client().get("/openapi.json").json();
    let paths = document["paths"].as_object().unwrap().iter();
    let kinds = paths.filter_map(|(path, item)| {
        let (plural, kind) = path
            .strip_prefix("/v1/")?
            .strip_suffix('}')?
            .split_once("/{")?;
        (item["put"]["operationId"] == format!("put_{kind}")).then_some((kind, plural))
    });
    let kinds = Vec::from_iter(kinds);
    assert!(kinds.len() >= 12, "{kinds:?}");
    let mut missing = Vec::new();
    for (kind, plural) in kinds {
        if cli(kind).arg("list").server(broker.url()).run().code != Some(0) {
            missing.push(format!("no command lists {plural}"));
        }
        for (path, text) in [
            ("broker/machine/tests/scripts", format!("put-{kind} ")),
            ("broker/console/web/src", format!("/v1/{plural}")),
            (
                "broker/docs/operate/configuration.md",
                format!("`{plural}`"),
            ),
        ] {
            let has_no_page = text == "/v1/collaborators";
            if !has_no_page && !is_in(path, &text) {
                missing.push(format!("{path} lacks {text}"));
            }
        }
    }
    assert!(missing.is_empty(), "{missing:#?}");
}
