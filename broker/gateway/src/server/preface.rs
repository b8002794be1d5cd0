//! Detects HTTP/2 on a connection without TLS by its preface.

use std::io::{self, ErrorKind};

use rustix::net::{RecvFlags, recv};
use tokio::io::Interest;
use tokio::net::TcpStream;

/// The first bytes of every HTTP/2 connection (RFC 9113, 3.4). `PRI` is not an HTTP/1 method.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Waits until the first bytes show whether the client speaks HTTP/2. Consumes no input.
pub(crate) async fn is_http2(stream: &TcpStream) -> io::Result<bool> {
    let peek = || {
        let mut bytes = [0; PREFACE.len()];
        let (length, _) = recv(stream, &mut bytes, RecvFlags::PEEK)?;
        match &bytes[..length] {
            PREFACE => Ok(true),
            // Only a part of the preface has arrived: wait for more bytes.
            [_, ..] if PREFACE.starts_with(&bytes[..length]) => Err(ErrorKind::WouldBlock.into()),
            _ => Ok(false),
        }
    };
    stream.async_io(Interest::READABLE, peek).await
}
