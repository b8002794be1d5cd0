//! Parses `--server`: the URLs of one or more nodes of a cluster.

use std::collections::VecDeque;

use hyper::Uri;

use crate::failure::Usage;

#[derive(Debug)]
pub(crate) struct Servers {
    pub(crate) has_tls: bool,
    /// The `host:port` of each node.
    pub(crate) authorities: VecDeque<String>,
}

pub(crate) fn parse(list: &str) -> Result<Servers, Usage> {
    let nodes = list.split(',').map(str::trim).map(|url| {
        parse_one(url)
            .map_err(|why| Usage::new(format!("--server {url}: {why}; expected http://HOST:PORT")))
    });
    let nodes: Vec<Server> = nodes.collect::<Result<_, _>>()?;
    let has_tls = nodes.iter().any(|node| node.has_tls);
    // A failover must not send the token unencrypted.
    if has_tls && nodes.iter().any(|node| !node.has_tls) {
        return Err(Usage::new(format!(
            "--server {list}: use https:// for all nodes or for none"
        )));
    }
    let authorities = nodes.into_iter().map(|node| node.authority).collect();
    Ok(Servers {
        has_tls,
        authorities,
    })
}

/// Returns whether `list` has every node of `part`, with the same scheme.
pub(crate) fn includes(list: &str, part: &str) -> bool {
    let (Ok(list), Ok(part)) = (parse(list), parse(part)) else {
        return false;
    };
    let is_listed = |node| list.authorities.contains(node);
    list.has_tls == part.has_tls && part.authorities.iter().all(is_listed)
}

struct Server {
    has_tls: bool,
    authority: String,
}

fn parse_one(server: &str) -> Result<Server, &'static str> {
    let url = if server.contains("://") {
        server.to_owned()
    } else {
        format!("http://{server}")
    };
    let uri: Uri = url.parse().map_err(|_| "not a valid URL")?;

    let (has_tls, default_port) = match uri.scheme_str() {
        Some("https") => (true, 443),
        Some("http") => (false, 80),
        _ => return Err("the scheme must be http or https"),
    };
    if !matches!(uri.path(), "" | "/") || uri.query().is_some() {
        return Err("the URL must not have a path");
    }

    let host = uri
        .host()
        .filter(|host| !host.is_empty())
        .ok_or("the host is missing")?;

    // The authority is `[USER@]HOST[:PORT]`. `Uri` does not tell an invalid port from none.
    let has_port = uri
        .authority()
        .is_some_and(|authority| authority.as_str().rsplit('@').next() != Some(host));
    // Otherwise the token would go to the default port, where another program may listen.
    if has_port && uri.port_u16().is_none() {
        return Err("the port must be a number up to 65535");
    }

    let authority = format!("{host}:{}", uri.port_u16().unwrap_or(default_port));
    Ok(Server { has_tls, authority })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_includes_only_its_own_nodes_with_their_scheme() {
        let list = "https://a:1, https://b/";
        assert!(includes(list, "https://b:443") && includes(list, "https://b,https://a:1"));
        for other in ["a:1", "https://a:2", "https://a:1,https://c", ""] {
            assert!(!includes(list, other), "{other}");
        }
        assert!(parse("https://a:1,b:1").is_err() && parse("a:1,").is_err());
    }
}
