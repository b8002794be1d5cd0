//! The client of a real node.

use millrace_trust::{ClientTls, Route};

pub(super) type Client = millrace_trust::HttpClient;

pub(super) fn open(route: &Route, tls: Option<&ClientTls>) -> Client {
    match tls {
        Some(tls) => Client::new(route, tls),
        None => Client::new(route, &ClientTls::system()),
    }
}
