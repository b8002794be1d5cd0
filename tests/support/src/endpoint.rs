//! [`Endpoint`]: takes what a broker pushes.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Instant;

/// A request that came.
#[derive(Clone, Debug)]
pub struct Posted {
    /// Method and target, as in `POST /hook`.
    pub line: String,
    /// By their names in small letters.
    pub headers: BTreeMap<String, String>,
    /// The body, as text.
    pub body: String,
    /// The body, as it came.
    pub bytes: Vec<u8>,
    /// When it had come.
    pub at: Instant,
}

impl Posted {
    /// Parses the body as JSON.
    #[track_caller]
    #[must_use]
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.body).expect("the body is JSON")
    }
}

/// An HTTP server on a free port of this machine. It serves until the test ends.
#[derive(Clone, Debug)]
pub struct Endpoint {
    url: String,
    posted: Arc<Mutex<Vec<Posted>>>,
}

impl Endpoint {
    /// Answers each request with the status and the further header lines that `answer` gives.
    ///
    /// # Panics
    /// When the machine has no free port.
    pub fn start(answer: impl Fn(&Posted) -> (u16, String) + Send + Sync + 'static) -> Self {
        Self::writing(move |posted, mut stream| {
            let (status, headers) = answer(posted);
            let head = format!("HTTP/1.1 {status} x\r\ncontent-length: 0\r\n{headers}\r\n");
            stream.write_all(head.as_bytes())
        })
    }

    /// Lets `answer` write the answer to each request. An error ends the connection.
    ///
    /// # Panics
    /// When the machine has no free port.
    pub fn writing(
        answer: impl Fn(&Posted, &TcpStream) -> io::Result<()> + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("its address");
        let endpoint = Self {
            url: format!("http://{address}/hook"),
            posted: Arc::default(),
        };
        let (posted, answer) = (Arc::clone(&endpoint.posted), Arc::new(answer));
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (posted, answer) = (Arc::clone(&posted), Arc::clone(&answer));
                thread::spawn(move || serve(&stream, &posted, &*answer));
            }
        });
        endpoint
    }

    /// Answers each request with this status.
    #[must_use]
    pub fn answering(status: u16) -> Self {
        Self::start(move |_| (status, String::new()))
    }

    /// Where it listens.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    /// What came until now, in order.
    ///
    /// # Panics
    /// When a thread of the endpoint has failed.
    #[must_use]
    pub fn posted(&self) -> Vec<Posted> {
        self.posted.lock().expect("no thread has failed").clone()
    }
}

fn serve(
    stream: &TcpStream,
    posted: &Mutex<Vec<Posted>>,
    answer: &dyn Fn(&Posted, &TcpStream) -> io::Result<()>,
) {
    let mut reader = BufReader::new(stream);
    while let Some(request) = read(&mut reader) {
        posted
            .lock()
            .expect("no thread has failed")
            .push(request.clone());
        if answer(&request, stream).is_err() {
            return;
        }
    }
}

/// The next request; `None` when the client has gone.
fn read(reader: &mut BufReader<&TcpStream>) -> Option<Posted> {
    let mut lines = Vec::new();
    loop {
        let mut line = String::new();
        reader
            .read_line(&mut line)
            .ok()
            .filter(|bytes| *bytes > 0)?;
        match line.trim_end() {
            "" => break,
            line => lines.push(line.to_owned()),
        }
    }
    let headers = lines
        .iter()
        .skip(1)
        .filter_map(|line| line.split_once(": "));
    let headers = headers.map(|(name, value)| (name.to_lowercase(), value.to_owned()));
    let headers: BTreeMap<_, _> = headers.collect();
    let length = headers.get("content-length").and_then(|it| it.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    reader.read_exact(&mut body).ok()?;
    Some(Posted {
        line: lines.first()?.trim_end_matches(" HTTP/1.1").to_owned(),
        headers,
        body: String::from_utf8_lossy(&body).into_owned(),
        bytes: body,
        at: Instant::now(),
    })
}
