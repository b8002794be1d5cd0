//! [`Line`]: a TCP proxy that delays, drops and redirects traffic, as between two regions.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// Forwards connections until it is dropped.
#[derive(Debug)]
pub struct Line {
    address: SocketAddr,
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    target: Mutex<Option<String>>,
    open: Mutex<Vec<TcpStream>>,
    is_over: AtomicBool,
}

impl Line {
    /// Listens on the IP address `host`, and forwards to `target` with this round-trip time.
    #[must_use]
    pub fn start(host: &str, target: &str, round_trip: Duration) -> Self {
        let listener = TcpListener::bind((host, 0)).expect("a free port");
        let line = Self {
            address: listener.local_addr().expect("it listens"),
            shared: Arc::default(),
        };
        line.connect(target);
        let shared = Arc::clone(&line.shared);
        thread::spawn(move || {
            for client in listener
                .incoming()
                .flatten()
                .take_while(|_| !shared.is_over.load(Ordering::SeqCst))
            {
                let target = shared.target.lock().expect("no panic");
                if let Some(Ok(server)) = target.as_deref().map(TcpStream::connect) {
                    pump(&client, &server, round_trip / 2);
                    pump(&server, &client, round_trip / 2);
                    shared
                        .open
                        .lock()
                        .expect("no panic")
                        .extend([client, server]);
                }
            }
        });
        line
    }

    /// The URL to connect to.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Forwards new connections to `target`.
    pub fn connect(&self, target: &str) {
        *self.shared.target.lock().expect("no panic") = Some(target.to_owned());
    }

    /// Drops what is in transit, and all connections until [`Self::connect`].
    pub fn cut(&self) {
        *self.shared.target.lock().expect("no panic") = None;
        for stream in self.shared.open.lock().expect("no panic").drain(..) {
            let _ = stream.shutdown(Shutdown::Both);
        }
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        self.cut();
        self.shared.is_over.store(true, Ordering::SeqCst);
        let _ = TcpStream::connect_timeout(&self.address, Duration::from_secs(1));
    }
}

fn pump(from: &TcpStream, to: &TcpStream, delay: Duration) {
    let [mut from, mut to] = [from, to].map(|it| it.try_clone().expect("a free file number"));
    let (sender, chunks) = mpsc::channel();
    thread::spawn(move || {
        let mut chunk = vec![0; 1 << 16];
        while let Ok(length @ 1..) = from.read(&mut chunk)
            && sender
                .send((Instant::now() + delay, chunk[..length].to_vec()))
                .is_ok()
        {}
    });
    thread::spawn(move || {
        let _ = to.set_nodelay(true);
        let _ = chunks
            .iter()
            .try_for_each(|(due, chunk): (Instant, Vec<u8>)| {
                thread::sleep(due.saturating_duration_since(Instant::now()));
                to.write_all(&chunk)
            });
        let _ = to.shutdown(Shutdown::Both);
    });
}
