//! What `serve` prints on standard output.

use std::io::{self, IsTerminal as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;

use crate::config::{Config, LogFormat};
use crate::serve::tls::own_certificate;

/// The address that clients use by default.
const DEFAULT_SERVER: &str = "http://127.0.0.1:7440";

/// On a terminal, prints the addresses and first steps before the log begins. Without a terminal,
/// the log names the data directory. Prints nothing if another broker has locked the directory,
/// since the start is about to fail.
///
/// # Errors
/// When standard output cannot be written to.
pub(super) fn greet(config: &Config, listens: SocketAddr) -> io::Result<()> {
    let is_person = io::stdout().is_terminal() && config.log_format == LogFormat::Text;
    if millrace_cluster::is_in_use(&config.data) {
        return Ok(());
    }
    let data = std::path::absolute(&config.data)?;
    if is_person {
        let program = std::env::args().next().unwrap_or_default();
        print(&first_steps(config, listens, &data, &program))?;
    } else {
        tracing::info!(data = %data.display(), version = env!("CARGO_PKG_VERSION"), "starting");
    }
    if cfg!(debug_assertions) {
        tracing::warn!("{}", millrace_bench::UNOPTIMIZED);
    }
    Ok(())
}

/// Prints the line that tells programs that the broker is serving.
///
/// # Errors
/// When standard output cannot be written to.
pub(super) fn announce(listens: SocketAddr, has_tls: bool) -> io::Result<()> {
    let scheme = if has_tls { "https" } else { "http" };
    print(&format!("listening on {scheme}://{listens}\n"))
}

fn print(text: &str) -> io::Result<()> {
    let mut out = io::stdout();
    out.write_all(text.as_bytes())?;
    out.flush()
}

/// Describes the addresses, the data directory, and the first commands to try.
fn first_steps(config: &Config, listens: SocketAddr, data: &Path, program: &str) -> String {
    let has_tls = config.tls_cert.is_some() || config.tls_self_signed;
    let scheme = if has_tls { "https" } else { "http" };
    let server = format!("{scheme}://{}", reachable(listens));
    // `cargo run` starts the program by its path, and then it is rarely in `PATH`.
    let program = if program.contains('/') {
        program
    } else {
        "millrace"
    };
    let trust = match config.tls_self_signed {
        true => format!("  export MILLRACE_CA={}\n", own_certificate(data).display()),
        false => String::new(),
    };
    let token = config
        .operator_tokens
        .as_ref()
        .map_or_else(String::new, |file| {
            let file = std::path::absolute(file).unwrap_or_else(|_| file.clone());
            format!("  export MILLRACE_TOKEN_FILE={}\n", file.display())
        });
    let export = match server.as_str() {
        DEFAULT_SERVER => String::new(),
        other => format!("  export MILLRACE_SERVER={other}\n"),
    };
    let cluster = if config.cluster.is_empty() {
        String::new()
    } else {
        let list = &config.cluster;
        format!(
            "  cluster    node {} of {list}, peers on {}\n",
            config.node, config.peer_listen
        )
    };
    let console = match config.no_console {
        true => String::new(),
        false => format!("  console    {server}/console/ in a browser\n"),
    };
    let docs = match config.no_docs {
        true => String::new(),
        false => format!("  docs       {server}/docs/\n"),
    };
    let reach = match listens.ip() {
        ip if ip.is_loopback() => "this machine only",
        ip if ip.is_unspecified() => "every address of this machine",
        _ => "this address only",
    };
    format!(
        "\
Millrace {version}
  clients    {server} ({reach})
{console}{docs}  data       {data}
{cluster}
Try in another terminal:
{export}{trust}{token}  {program} queue create hello && {program} send hello '{{\"a\": 1}}'
  {program} receive hello --ack

{program} help lists all commands. Ctrl-C stops the broker.
The log follows.

",
        version = env!("CARGO_PKG_VERSION"),
        data = data.display(),
    )
}

/// The address at which a client of this machine reaches the broker.
fn reachable(listens: SocketAddr) -> SocketAddr {
    let ip = match listens.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => IpAddr::V4(Ipv4Addr::LOCALHOST),
        IpAddr::V6(ip) if ip.is_unspecified() => IpAddr::V6(Ipv6Addr::LOCALHOST),
        ip => ip,
    };
    SocketAddr::new(ip, listens.port())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn steps(config: &Config, listens: &str, program: &str) -> String {
        let listens = listens.parse().expect("an address");
        first_steps(config, listens, Path::new("/srv/data"), program)
    }

    #[test]
    fn the_greeting_lists_the_addresses_and_paths() {
        let text = steps(&Config::default(), "127.0.0.1:7440", "millrace");
        for part in [
            "clients    http://127.0.0.1:7440 (this machine only)",
            "console    http://127.0.0.1:7440/console/ in a browser\n",
            "docs       http://127.0.0.1:7440/docs/\n",
            "data       /srv/data",
            "\n  millrace queue create hello && millrace send hello '{\"a\": 1}'\n",
            "\n  millrace receive hello --ack\n",
        ] {
            assert!(text.contains(part), "{part:?} is missing in {text}");
        }
        assert!(
            !text.contains("MILLRACE_SERVER") && !text.contains("cluster"),
            "{text}"
        );
    }

    #[test]
    fn the_commands_work_as_they_are_printed() {
        let text = steps(
            &Config::default(),
            "0.0.0.0:7500",
            "target/release/millrace",
        );
        let server = "\n  export MILLRACE_SERVER=http://127.0.0.1:7500\n";
        assert!(text.contains(server), "{text}");
        assert!(text.contains("every address of this machine"), "{text}");
        assert!(
            text.contains("\n  target/release/millrace receive hello --ack\n"),
            "{text}"
        );
    }

    #[test]
    fn the_commands_show_the_token_that_the_broker_wants() {
        let config = Config {
            operator_tokens: Some("/etc/token".into()),
            ..Config::default()
        };
        let text = steps(&config, "127.0.0.1:7440", "millrace");
        assert!(
            text.contains("\n  export MILLRACE_TOKEN_FILE=/etc/token\n"),
            "{text}"
        );
    }

    #[test]
    fn a_node_of_a_cluster_names_the_others() {
        let config = Config {
            cluster: "1=a:7441,2=b:7441".parse().expect("members"),
            ..Config::default()
        };
        let text = steps(&config, "[::]:7440", "millrace");
        let cluster = "cluster    node 1 of 1=a:7441,2=b:7441, peers on 127.0.0.1:7441";
        assert!(
            text.contains(cluster) && text.contains("http://[::1]:7440"),
            "{text}"
        );
    }
}
