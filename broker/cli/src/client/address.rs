//! Parses addresses: `HOST:PORT`, and `N=HOST:PORT` for a node of a cluster.

/// Splits `HOST:PORT`. The host may be empty, and an IPv6 address is returned without brackets.
///
/// # Errors
/// A message that states the mistake and the expected form.
pub fn host_and_port(text: &str) -> Result<(&str, u16), String> {
    if let Some((_, rest)) = text.split_once("://") {
        let rest = rest.trim_end_matches('/');
        return Err(format!("expected HOST:PORT, not a URL; use {rest}"));
    }
    let Some((host, port)) = text.rsplit_once(':') else {
        return Err(missing_colon_error(text));
    };
    let port = port
        .parse()
        .map_err(|_| format!("`{port}` is not a port; expected a number from 0 to 65535"))?;

    let inner = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'));
    if inner.is_none() && host.contains(':') {
        return Err("an IPv6 address needs brackets, as in [::1]:7440".to_owned());
    }
    if host == "*" {
        return Err(format!("use :{port} to listen on all interfaces"));
    }
    if host.contains(char::is_whitespace) {
        return Err(format!("`{host}` is not a valid host name"));
    }
    Ok((inner.unwrap_or(host), port))
}

fn missing_colon_error(text: &str) -> String {
    if text.parse::<u16>().is_ok() {
        return format!(
            "use :{text} for all interfaces, or localhost:{text} for local connections only"
        );
    }
    "the port is missing; use HOST:PORT, such as localhost:7440".to_owned()
}

/// A node of a cluster, with the address at which the other nodes reach it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The node's number, from 1.
    pub node: u64,
    /// The peer address, `HOST:PORT`.
    pub address: String,
}

/// Parses `N=HOST:PORT` into a node's number and address.
///
/// # Errors
/// A message that states the mistake.
pub fn member(part: &str) -> Result<Member, String> {
    let invalid = |why: &str| format!("`{part}` is not N=HOST:PORT: {why}");
    let (node, address) = part
        .split_once('=')
        .ok_or_else(|| invalid("start with the node number and `=`, such as 1=localhost:7441"))?;
    let node: u64 = node.trim().parse().unwrap_or(0);
    if node == 0 {
        return Err(invalid("nodes are numbered from 1"));
    }
    let address = address.trim();
    let (host, port) = host_and_port(address).map_err(|why| invalid(&why))?;
    if host.is_empty() || port == 0 {
        return Err(invalid(
            "the other nodes need a host and a port to connect to",
        ));
    }
    Ok(Member {
        node,
        address: address.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_a_number_and_an_address_to_connect_to() {
        let (node, address) = (1, "[::1]:1".to_owned());
        assert_eq!(member("1= [::1]:1"), Ok(Member { node, address }));
        for text in [
            "a:1",
            "0=a:1",
            "x=a:1",
            "-1=a:1",
            "1=a",
            "1=:1",
            "1=a:b",
            "1=a:0",
            "1=::1:7441",
            "1=http://a:1",
        ] {
            assert!(member(text).is_err(), "{text}");
        }
    }
}
