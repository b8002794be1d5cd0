//! [`TokenServer`]: the OAuth 2 server of the scripts.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

use millrace_tests::Session;
use serde_json::json;

/// The address is constant, because a stored client secret is valid only for its token URL.
const ADDRESS: &str = "127.251.0.2:7442";

/// The header for `shop:client-secret`.
const AUTHORIZATION: &str = "Basic c2hvcDpjbGllbnQtc2VjcmV0";

/// Exchanges the client secret of the scripts for the operator's token, until it is dropped.
pub(super) struct TokenServer {
    is_stopped: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl TokenServer {
    /// The caller must hold the lock of the second broker, which also covers this address.
    pub(super) fn start() -> Self {
        let listener = TcpListener::bind(ADDRESS).unwrap();
        let is_stopped = Arc::new(AtomicBool::new(false));

        let should_stop = Arc::clone(&is_stopped);
        let thread = thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                if should_stop.load(Ordering::SeqCst) {
                    return;
                }
                thread::spawn(move || answer(&stream));
            }
        });

        Self {
            is_stopped,
            thread: Some(thread),
        }
    }
}

impl Drop for TokenServer {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::SeqCst);

        // A connection wakes the thread, which then frees the address.
        let _ = TcpStream::connect(ADDRESS);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

fn answer(mut stream: &TcpStream) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    let lines = reader.by_ref().lines().map_while(Result::ok);
    let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();

    let (status, body) = if head.iter().any(|line| line.ends_with(AUTHORIZATION)) {
        let token = json!({"access_token": Session::OPERATOR_TOKEN, "token_type": "Bearer"});
        (200, token.to_string())
    } else {
        (401, json!({"error": "invalid_client"}).to_string())
    };
    let headers = format!("connection: close\r\ncontent-length: {}", body.len());
    write!(stream, "HTTP/1.1 {status} x\r\n{headers}\r\n\r\n{body}")?;

    // Closing with an unread body would reset the connection.
    io::copy(&mut reader, &mut io::sink())?;
    Ok(())
}
