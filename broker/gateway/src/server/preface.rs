//! Detects HTTP/2 on a connection without TLS by its preface.

use std::io::{self, ErrorKind};

use rustix::net::{RecvFlags, recv};
use tokio::io::Interest;
use tokio::net::TcpStream;

/// What every connection of HTTP/2 begins with (RFC 9113, 3.4). `PRI` is no method of HTTP/1.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Ready when the client has sent enough to tell whether it speaks HTTP/2. Nothing is taken from
/// the connection.
pub(crate) async fn is_http2(stream: &TcpStream) -> io::Result<bool> {
    let look = || {
        let mut bytes = [0; PREFACE.len()];
        let (length, _) = recv(stream, &mut bytes, RecvFlags::PEEK)?;
        match &bytes[..length] {
            PREFACE => Ok(true),
            // Only a part of the preface has arrived: wait for more bytes.
            [_, ..] if PREFACE.starts_with(&bytes[..length]) => Err(ErrorKind::WouldBlock.into()),
            _ => Ok(false),
        }
    };
    stream.async_io(Interest::READABLE, look).await
}
