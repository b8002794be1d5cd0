//! [`MailServer`]: takes the e-mails that a broker sends.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::thread;

/// An e-mail that came.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mail {
    /// To whom the server was asked to bring it.
    pub to: Vec<String>,
    /// Its fields and its text, as they came.
    pub text: String,
}

impl Mail {
    /// The value of a field.
    ///
    /// # Panics
    /// When there is none.
    #[must_use]
    pub fn field(&self, name: &str) -> &str {
        let mut lines = self.text.lines().take_while(|line| !line.is_empty());
        let found = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
        found.unwrap_or_else(|| panic!("{name} in {self:?}"))
    }
}

/// What a server answers to a command in place of the usual reply.
type Answer = dyn Fn(&str) -> Option<String> + Send + Sync;

/// A mail server (SMTP). It serves until the test ends.
#[derive(Clone)]
pub struct MailServer {
    mails: Arc<Mutex<Vec<Mail>>>,
    answer: Arc<Answer>,
}

impl MailServer {
    /// A server that replies as `answer` has it, and as usual where that says nothing. The greeting
    /// replies to an empty command, and that to an e-mail to `.`.
    #[must_use]
    pub fn new(answer: impl Fn(&str) -> Option<String> + Send + Sync + 'static) -> Self {
        Self {
            mails: Arc::default(),
            answer: Arc::new(answer),
        }
    }

    /// Listens on a free port of this machine, and says where: `HOST:PORT`.
    ///
    /// # Panics
    /// When there is none.
    #[must_use]
    pub fn listen(&self) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("its address").to_string();
        let server = self.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let server = server.clone();
                thread::spawn(move || server.serve(&stream, &stream));
            }
        });
        address
    }

    /// What came until now, in order.
    ///
    /// # Panics
    /// When a thread of the server has failed.
    #[must_use]
    pub fn mails(&self) -> Vec<Mail> {
        self.mails.lock().expect("no thread has failed").clone()
    }

    /// Serves one client, until it has gone.
    pub fn serve(&self, from: impl Read, mut to: impl Write) {
        let mut lines = BufReader::new(from).lines().map_while(Result::ok);
        let mut receivers = Vec::new();
        let mut command = String::new();
        loop {
            let usual = match command.split(' ').next().unwrap_or("") {
                "" => "220 here",
                "EHLO" => "250-here\r\n250 AUTH PLAIN",
                "AUTH" => "235 welcome",
                "DATA" => "354 go on",
                "QUIT" => "221 bye",
                _ => "250 well",
            };
            let reply = (self.answer)(&command).unwrap_or_else(|| usual.to_owned());
            let is_sent = to.write_all(format!("{reply}\r\n").as_bytes()).is_ok();
            if !is_sent || to.flush().is_err() || command == "QUIT" {
                return;
            }
            if let Some(address) = command
                .strip_prefix("RCPT TO:")
                .filter(|_| reply.starts_with('2'))
            {
                receivers.push(address.trim_matches(['<', '>']).to_owned());
            }
            command = match &*command {
                "DATA" if reply.starts_with('3') => {
                    let Some(text) = text(&mut lines) else {
                        return;
                    };
                    let to = std::mem::take(&mut receivers);
                    let mail = Mail { to, text };
                    self.mails.lock().expect("no thread has failed").push(mail);
                    ".".to_owned()
                }
                _ => match lines.next() {
                    Some(line) => line,
                    None => return,
                },
            };
        }
    }
}

/// The text of an e-mail; `None` if the client leaves before its end.
fn text(lines: &mut impl Iterator<Item = String>) -> Option<String> {
    let mut text = Vec::new();
    loop {
        match lines.next()? {
            line if line == "." => return Some(text.join("\n")),
            line => text.push(line),
        }
    }
}
