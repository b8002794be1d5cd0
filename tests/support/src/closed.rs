//! An address that refuses connections, for tests that need a server which is down.

use std::net::{TcpListener, TcpStream};
use std::sync::LazyLock;

/// `HOST:PORT` of a loopback port that this process holds and that accepts no connection. A fixed
/// port might belong to another program, which a test must never contact.
#[must_use]
pub fn closed_address() -> &'static str {
    // An open connection keeps the port of its listener bound after the listener has closed.
    static CLOSED: LazyLock<(String, [TcpStream; 2])> = LazyLock::new(|| {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("its address");
        let client = TcpStream::connect(address).expect("a connection");
        let (server, _) = listener.accept().expect("a connection");
        (address.to_string(), [client, server])
    });
    &CLOSED.0
}
