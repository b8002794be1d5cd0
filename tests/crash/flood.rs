//! Floods of unauthenticated requests must not delay authenticated clients.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use millrace_tests::{Broker, Client, TmpDisk};

use crate::table::percentiles;
use crate::{alone, long};

const TOKEN: &str = "0123456789abcdef0123456789abcdef";

/// A flood comes in waves of this length, with equal pauses between them, so that other load on the
/// host affects both measurements alike.
const WAVE: Duration = Duration::from_millis(500);

/// How many waves a flood has.
const WAVES: u32 = 8;
/// Fewer waves give too few samples for a 99th percentile.
const WAVES_MIN: u32 = 3;
/// The maximum number of extra waves if a flood seems to delay clients. They push a single hiccup
/// of the host beyond the 99th percentile, while a real delay persists.
const MORE_WAVES_MAX: u32 = 16;

/// The data is in memory. Unauthenticated requests never reach the disk, and its slow syncs would
/// hide their effect or be mistaken for it.
const DISK_MEBIBYTES: u32 = 1024;

/// Threads of a flood.
const THREADS: usize = 32;

/// The factor by which a flood may increase the 99th percentile of latency.
const SLOWER_MAX: u32 = 2;

/// The minimum baseline latency. On a quiet machine, the flood's own threads cost this much.
const NOTICED_FROM: Duration = Duration::from_millis(5);

/// One request of a flood. It takes and returns the connection to reuse, if any.
type Flood = fn(&str, Option<TcpStream>) -> Option<TcpStream>;

const FLOODS: [(&str, Flood); 5] = [
    ("wrong tokens", |address, left| {
        ask(address, left, "authorization: Bearer wrong\r\n", b"")
    }),
    ("no tokens", |address, left| ask(address, left, "", b"")),
    ("wrong tokens, each with a connection", |address, _| {
        ask(address, None, "authorization: Bearer wrong\r\n", b"");
        None
    }),
    ("no tokens, each with a connection", |address, _| {
        ask(address, None, "", b"");
        None
    }),
    ("large bodies", |address, left| {
        ask(address, left, "", &[b'x'; 4_000_000])
    }),
];

/// Sends a request and reads the response. Returns the connection if it is still open.
fn ask(address: &str, left: Option<TcpStream>, line: &str, body: &[u8]) -> Option<TcpStream> {
    let mut stream = left.or_else(|| TcpStream::connect(address).ok())?;
    let length = body.len();
    let head = format!(
        "POST /v1/queues/q/messages HTTP/1.1\r\nhost: x\r\n{line}content-length: {length}\r\n\r\n"
    );
    stream.write_all(head.as_bytes()).ok()?;
    stream.write_all(body).ok()?;
    let mut answer = [0; 4096];
    let length = stream.read(&mut answer).ok()?;
    (length > 0).then_some(stream)
}

/// The threads of a flood, which are idle between its waves.
struct Strangers {
    is_wave: Arc<AtomicBool>,
    is_over: Arc<AtomicBool>,
    threads: Vec<JoinHandle<u32>>,
}

impl Strangers {
    fn start(broker: &Broker, flood: Flood) -> Self {
        let (is_wave, is_over) = (Arc::<AtomicBool>::default(), Arc::<AtomicBool>::default());
        let thread = |_| {
            let (is_wave, is_over) = (Arc::clone(&is_wave), Arc::clone(&is_over));
            let address = broker.address().to_owned();
            std::thread::spawn(move || {
                let (mut left, mut count) = (None, 0);
                while !is_over.load(Ordering::Relaxed) {
                    if is_wave.load(Ordering::Relaxed) {
                        left = flood(&address, left);
                        count += 1;
                    } else {
                        std::thread::sleep(Duration::from_millis(10));
                    }
                }
                count
            })
        };
        let threads = (0..THREADS).map(thread).collect();
        Self {
            is_wave,
            is_over,
            threads,
        }
    }

    /// Stops the threads, and returns the number of requests that they made.
    fn stop(self) -> u32 {
        self.is_over.store(true, Ordering::Relaxed);
        let counts = self.threads.into_iter().map(|it| it.join().expect("ended"));
        counts.sum()
    }
}

/// Sends messages sequentially for the length of a wave, and appends their latencies to `times`.
fn send(client: &Client, bearer: &str, times: &mut Vec<Duration>) {
    let (began, headers) = (Instant::now(), [("authorization", bearer)]);
    while began.elapsed() < WAVE {
        let asked = Instant::now();
        let sent = client.send("POST", "/v1/queues/q/messages", &headers, b"x");
        sent.expect(200);
        times.push(asked.elapsed());
    }
}

/// The 99th percentile.
fn slowest(times: &mut [Duration]) -> Duration {
    times.sort_unstable();
    times[times.len() * 99 / 100]
}

/// Whether responses during a flood were about as fast as without it.
fn is_unharmed(calm: &mut [Duration], wet: &mut [Duration]) -> bool {
    slowest(wet) <= SLOWER_MAX * slowest(calm).max(NOTICED_FROM)
}

/// Starts a broker that requires tokens, and creates a queue.
fn closed(folder: &Path, bearer: &str) -> Broker {
    let file = folder.join("tokens");
    std::fs::write(&file, TOKEN).expect("written");
    let tokens = ["--operator-tokens", file.to_str().expect("text")];
    let mut broker = Broker::with_flags(&tokens);
    broker.keep_data_in(folder.join("data"));
    broker.restart();
    let headers = [("authorization", bearer)];
    let put = broker.client().send("PUT", "/v1/queues/q", &headers, b"");
    put.expect(201);
    broker
}

#[test]
fn a_flood_of_unauthenticated_connections_delays_no_client() {
    let _alone = alone();
    let disk = TmpDisk::mount(DISK_MEBIBYTES);
    let bearer = format!("Bearer {TOKEN}");
    let broker = closed(disk.path(), &bearer);
    for (name, flood) in FLOODS {
        let (client, strangers) = (broker.client(), Strangers::start(&broker, flood));
        let (mut calm, mut wet) = (Vec::new(), Vec::new());
        let waves = long(WAVES).max(WAVES_MIN);
        for wave in 0..waves + MORE_WAVES_MAX {
            if wave >= waves && is_unharmed(&mut calm, &mut wet) {
                break;
            }
            send(&client, &bearer, &mut calm);
            strangers.is_wave.store(true, Ordering::Relaxed);
            send(&client, &bearer, &mut wet);
            strangers.is_wave.store(false, Ordering::Relaxed);
        }

        let count = strangers.stop();
        let (before, during) = (percentiles(&calm), percentiles(&wet));
        println!("{name}, {count} requests: {during}; without: {before}");
        let waited = slowest(&mut wet);
        let is_unharmed = is_unharmed(&mut calm, &mut wet);
        assert!(is_unharmed, "waited {waited:?} for an answer, {name}");
    }
}
