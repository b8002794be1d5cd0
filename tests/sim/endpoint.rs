//! The endpoint to which [`HOOK`] pushes its events. It accepts most of them, refuses some, and
//! sometimes sends no response.

use std::collections::BTreeSet;
use std::rc::Rc;

use millrace_tests::{Fact, History};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use turmoil::net::{TcpListener, TcpStream};

use crate::client::{below, pause};
use crate::planted_faults::Plant;
use crate::publisher::{KEYS, key_of};
use crate::received::id;
use crate::resources::{HOOK, RECEIVES_MAX, REFUSED};
use crate::scene::{Phase, SimulationState};

/// The endpoint's host name.
pub(crate) const ENDPOINT: &str = "endpoint";

/// The longest time that it holds a request without responding. Brokers time out after a second.
const SILENT_MS: u64 = 2_000;

/// A parsed push request.
struct Request {
    /// The event's sequence in its queue.
    sequence: u64,
    /// The number of this delivery attempt.
    attempt: u32,
    event: Vec<u8>,
}

/// An event that was posted.
pub(crate) struct Post {
    id: String,
    sequence: u64,
    /// Whether the endpoint accepted it. The broker may not have received the response.
    is_taken: bool,
}

/// Accepts connections forever.
pub(crate) async fn run(simulation: Rc<SimulationState>) -> turmoil::Result {
    let listener = TcpListener::bind(("0.0.0.0", 80)).await?;
    loop {
        let (stream, _) = listener.accept().await?;
        tokio::task::spawn_local(serve(Rc::clone(&simulation), stream));
    }
}

/// Serves a connection, which has one request.
async fn serve(simulation: Rc<SimulationState>, mut stream: TcpStream) {
    let Some(request) = read(&mut stream).await else {
        return;
    };
    match simulation.posted(&request) {
        Some(status) => {
            let answer = format!("HTTP/1.1 {status} x\r\ncontent-length: 0\r\n\r\n");
            // The broker may have disconnected.
            let _ = stream.write_all(answer.as_bytes()).await;
        }
        None => pause(SILENT_MS).await,
    }
}

async fn read(stream: &mut TcpStream) -> Option<Request> {
    let mut bytes = Vec::with_capacity(8 << 10);
    loop {
        if let Some(request) = parse(&bytes) {
            return Some(request);
        }
        let count = stream.read_buf(&mut bytes).await.ok()?;
        if count == 0 {
            return None;
        }
    }
}

/// Returns `None` until the request is complete.
fn parse(bytes: &[u8]) -> Option<Request> {
    let end = bytes.windows(4).position(|it| it == b"\r\n\r\n")?;
    let head = String::from_utf8_lossy(&bytes[..end]).to_lowercase();
    let header = |name: &str| {
        let mut headers = head.lines().filter_map(|line| line.split_once(": "));
        headers
            .find(|(own, _)| *own == name)
            .map(|(_, value)| value)
    };
    let length: usize = header("content-length")?.parse().ok()?;
    let event = bytes[end + 4..].get(..length)?.to_vec();
    let (_, sequence) = header("webhook-id")?.rsplit_once('_')?;
    Some(Request {
        sequence: sequence.parse().ok()?,
        attempt: header("millrace-attempt")?.parse().ok()?,
        event,
    })
}

impl SimulationState {
    /// Checks and records a request. Returns the response's status, or `None` for no response.
    fn posted(&self, request: &Request) -> Option<u16> {
        let Request {
            sequence, attempt, ..
        } = *request;
        let id = id(&request.event);
        let is_planted = self.is_planted(Plant::Tries);
        if attempt > if is_planted { 0 } else { RECEIVES_MAX } {
            self.report_wrong(format!(
                "posted too often: entry {sequence} of {HOOK}, {attempt} times"
            ));
        }
        self.check_number(HOOK, sequence, &id);

        let (is_taken, answer) = self.choose_response(&id);
        self.log(format!(
            "{ENDPOINT}: {id} as {sequence}, attempt {attempt}, taken: {is_taken}: {answer:?}"
        ));

        let is_forgotten = is_taken && answer.is_some() && self.is_planted(Plant::Post);
        if is_taken && !is_forgotten {
            self.history.record(Fact::Delivered {
                queue: HOOK.to_owned(),
                id: id.clone(),
                sequence,
                digest: History::digest(&request.event),
                // The endpoint does not know when the broker leased it.
                asked_at: 0,
            });
        }
        self.posts.borrow_mut().push(Post {
            id,
            sequence,
            is_taken,
        });
        answer
    }

    /// Decides whether to accept an event, and with which status to respond, if at all.
    fn choose_response(&self, id: &str) -> (bool, Option<u16>) {
        // One event in 16 is always refused, and becomes a dead letter. The digest modulo `KEYS` is
        // the event's key, so the division makes this choice independent of the key.
        if History::digest(id.as_bytes()) / KEYS % 16 == 0 {
            return (false, Some(422));
        }
        if self.phase.get() != Phase::Load {
            return (true, Some(200));
        }
        match below(100) {
            0..4 => (false, Some(500)),
            4..7 => (false, Some(503)),
            7..9 => (false, None),
            9..14 => (true, None),
            _ => (true, Some(200)),
        }
    }

    /// Describes the events that were pushed before an earlier one with their key was accepted.
    pub(crate) fn posted_out_of_turn(&self) -> Vec<String> {
        let (posts, entries) = (self.posts.borrow(), self.entries.borrow());
        let published = self.published.borrow();
        // Dead letters and delayed events do not block their key.
        let holds = |post: &&Post| {
            let mut entries = entries.iter();
            let is_dead = entries.any(|((queue, _), id)| queue == REFUSED && *id == post.id);
            let event = published.get(&post.id);
            !is_dead && event.is_none_or(|event| event.delay_ms.is_none())
        };
        let holding: Vec<&Post> = posts.iter().filter(holds).collect();

        let mut is_planted = self.plant.get() == Some(Plant::Turn);
        let (mut taken, mut wrong) = (BTreeSet::new(), Vec::new());
        for post in posts.iter() {
            let mut earlier = holding
                .iter()
                .filter(|it| it.sequence < post.sequence && key_of(&it.id) == key_of(&post.id));
            let waits =
                |it: &&&Post| std::mem::take(&mut is_planted) || !taken.contains(&it.sequence);
            if let Some(earlier) = earlier.find(waits) {
                wrong.push(format!(
                    "posted out of turn: entry {} of {HOOK} before {} is taken",
                    post.sequence, earlier.sequence
                ));
            }
            if post.is_taken {
                taken.insert(post.sequence);
            }
        }
        wrong
    }
}
