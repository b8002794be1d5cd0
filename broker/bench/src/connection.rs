//! A keep-alive HTTP/1.1 connection that sends prebuilt requests with minimal work per request.

use std::fmt::Debug;
use std::io::{self, Read as _};

use flate2::bufread::GzDecoder;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::credentials;

const HEADERS_MAX: usize = 64;
/// Fits a typical response. The buffer grows for larger ones.
const BUFFER_BYTES: usize = 16 * 1024;
/// The largest accepted response. It excludes only extremes such as 1,000 events of 1 MiB.
const RESPONSE_BYTES_MAX: usize = 256 * 1024 * 1024;

/// A connection with one request in flight at a time. It has no timeouts of its own.
#[derive(Debug)]
pub(crate) struct Connection {
    stream: Stream,
    buffer: Vec<u8>,
    /// The body of the last response, if that was compressed.
    decoded: Vec<u8>,
}

#[derive(Debug)]
enum Stream {
    Plain(TcpStream),
    Encrypted(Box<dyn Encrypted>),
}

trait Encrypted: AsyncRead + AsyncWrite + Debug + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Debug + Send + Unpin> Encrypted for S {}

/// A response, borrowed from its connection's buffer.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Response<'a> {
    pub(crate) status: u16,
    pub(crate) body: &'a [u8],
}

impl Connection {
    /// Connects to `host:port`, with TLS if the broker uses https.
    pub(crate) async fn connect(authority: &str) -> io::Result<Self> {
        let stream = TcpStream::connect(authority).await?;
        stream.set_nodelay(true)?;
        let stream = match credentials::tls(authority) {
            None => Stream::Plain(stream),
            Some(tls) => {
                let (host, _) = authority.rsplit_once(':').unwrap_or_default();
                let host = host.trim_matches(['[', ']']);
                Stream::Encrypted(Box::new(tls.connect(host, stream).await?))
            }
        };
        Ok(Self {
            stream,
            buffer: Vec::with_capacity(BUFFER_BYTES),
            decoded: Vec::new(),
        })
    }

    /// Sends a complete request, and reads the complete response. Fails if the connection breaks,
    /// or the response is not HTTP/1.1 with a `content-length`.
    pub(crate) async fn exchange(&mut self, request: &[u8]) -> io::Result<Response<'_>> {
        self.buffer.clear();
        match &mut self.stream {
            Stream::Plain(stream) => stream.write_all(request).await?,
            Stream::Encrypted(stream) => {
                stream.write_all(request).await?;
                stream.flush().await?;
            }
        }

        let head = loop {
            self.read().await?;
            if let Some(head) = Head::parse(&self.buffer)? {
                break head;
            }
        };
        let end = head.bytes + head.body_bytes;
        self.buffer.reserve(end.saturating_sub(self.buffer.len()));
        while self.buffer.len() < end {
            self.read().await?;
        }

        let mut body = &self.buffer[head.bytes..end];
        if head.is_compressed {
            self.decoded.clear();
            let mut decoder = GzDecoder::new(body).take(RESPONSE_BYTES_MAX as u64);
            decoder.read_to_end(&mut self.decoded)?;
            body = &self.decoded;
        }
        Ok(Response {
            status: head.status,
            body,
        })
    }

    async fn read(&mut self) -> io::Result<()> {
        if self.buffer.len() == self.buffer.capacity() {
            self.buffer.reserve(BUFFER_BYTES);
        }
        let bytes_read = match &mut self.stream {
            Stream::Plain(stream) => stream.read_buf(&mut self.buffer).await?,
            Stream::Encrypted(stream) => stream.read_buf(&mut self.buffer).await?,
        };
        match bytes_read {
            0 => Err(io::Error::new(
                io::ErrorKind::UnexpectedEof,
                "the server closed the connection",
            )),
            _ => Ok(()),
        }
    }
}

/// The parsed head of a response.
#[derive(Debug, PartialEq, Eq)]
struct Head {
    status: u16,
    bytes: usize,
    body_bytes: usize,
    is_compressed: bool,
}

impl Head {
    /// Returns `None` until `buffer` holds the complete head.
    fn parse(buffer: &[u8]) -> io::Result<Option<Self>> {
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut response = httparse::Response::new(&mut headers);
        let bytes = match response.parse(buffer) {
            Ok(httparse::Status::Complete(bytes)) => bytes,
            Ok(httparse::Status::Partial) => return Ok(None),
            Err(error) => return Err(malformed(&error.to_string())),
        };

        let status = response.code.ok_or_else(|| malformed("no status"))?;
        let body_bytes = if status == 204 {
            0
        } else {
            content_length(response.headers)?
        };
        let mut names = response.headers.iter().map(|header| header.name);
        Ok(Some(Self {
            is_compressed: names.any(|name| name.eq_ignore_ascii_case("content-encoding")),
            status,
            bytes,
            body_bytes,
        }))
    }
}

fn content_length(headers: &[httparse::Header<'_>]) -> io::Result<usize> {
    let mut headers = headers.iter();
    let header = headers.find(|header| header.name.eq_ignore_ascii_case("content-length"));
    let value = header.ok_or_else(|| malformed("no content-length"))?.value;
    match std::str::from_utf8(value).map(|text| text.trim().parse()) {
        Ok(Ok(length)) if length <= RESPONSE_BYTES_MAX => Ok(length),
        _ => Err(malformed("invalid content-length")),
    }
}

fn malformed(why: &str) -> io::Error {
    let message = format!("invalid response: {why}");
    io::Error::new(io::ErrorKind::InvalidData, message)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::net::TcpListener;

    use super::*;

    /// Connects to a server that responds to one request with these pieces, one packet each.
    async fn connect_to_mock(pieces: Vec<Vec<u8>>) -> Connection {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("bound").to_string();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.expect("a connection");
            let mut request = [0; 1024];
            let _ = stream.read(&mut request).await.expect("a request");
            for piece in pieces {
                stream.write_all(&piece).await.expect("written");
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        });
        Connection::connect(&address).await.expect("connected")
    }

    #[tokio::test]
    async fn a_fragmented_response_is_reassembled() {
        let body = vec![b'x'; 3 * BUFFER_BYTES];
        let head =
            format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", body.len()).into_bytes();
        let pieces = vec![
            head[..20].to_vec(),
            head[20..].to_vec(),
            body[..10].to_vec(),
            body[10..].to_vec(),
        ];
        let mut conn = connect_to_mock(pieces).await;
        let response = conn
            .exchange(b"GET / HTTP/1.1\r\n\r\n")
            .await
            .expect("the server responds");
        assert_eq!((response.status, response.body), (200, &body[..]));
    }

    #[tokio::test]
    async fn a_broken_connection_and_a_malformed_response_are_errors() {
        let mut conn = connect_to_mock(vec![b"HTTP/1.1 200 OK\r\ncontent-le".to_vec()]).await;
        let error = conn.exchange(b"x").await.expect_err("cut");
        assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
        let mut conn = connect_to_mock(vec![
            b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n".to_vec(),
        ])
        .await;
        let error = conn.exchange(b"x").await.expect_err("no length");
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    }
}
