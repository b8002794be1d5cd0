//! The value of `--server`: the URLs of one or more nodes of a cluster.

use std::collections::VecDeque;

use hyper::Uri;

use crate::failure::Usage;

/// Whether the nodes use TLS, and the `host:port` of each.
pub(crate) fn parse(list: &str) -> Result<(bool, VecDeque<String>), Usage> {
    let nodes = list.split(',').map(str::trim).map(|url| {
        parse_one(url)
            .map_err(|why| Usage::new(format!("--server {url}: {why}; expected http://HOST:PORT")))
    });
    let (schemes, nodes): (Vec<_>, _) = nodes.collect::<Result<_, _>>()?;
    // A failover must not send the token unencrypted.
    if schemes.contains(&true) && schemes.contains(&false) {
        return Err(Usage::new(format!(
            "--server {list}: use https:// for all nodes or for none"
        )));
    }
    Ok((schemes.contains(&true), nodes))
}

/// Whether `list` has every node of `part`, with the same scheme.
pub(crate) fn includes(list: &str, part: &str) -> bool {
    let (Ok(list), Ok(part)) = (parse(list), parse(part)) else {
        return false;
    };
    list.0 == part.0 && part.1.iter().all(|it| list.1.contains(it))
}

fn parse_one(server: &str) -> Result<(bool, String), &'static str> {
    let url = if server.contains("://") {
        server.to_owned()
    } else {
        format!("http://{server}")
    };
    let uri: Uri = url.parse().map_err(|_| "not a valid URL")?;
    let (has_tls, port) = match uri.scheme_str() {
        Some("https") => (true, 443),
        Some("http") => (false, 80),
        _ => return Err("the scheme must be http or https"),
    };
    if !matches!(uri.path(), "" | "/") || uri.query().is_some() {
        return Err("the URL must not have a path");
    }
    let host = uri
        .host()
        .filter(|it| !it.is_empty())
        .ok_or("the host is missing")?;
    let has_port = uri
        .authority()
        .is_some_and(|it| it.as_str().rsplit('@').next() != Some(host));
    // Otherwise the token would go to the default port, where another program may listen.
    if has_port && uri.port_u16().is_none() {
        return Err("the port must be a number up to 65535");
    }
    Ok((
        has_tls,
        format!("{host}:{}", uri.port_u16().unwrap_or(port)),
    ))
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
