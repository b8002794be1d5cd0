//! [`Terminal`]: a command at a pseudo-terminal, which the program `script` provides.

use std::io::Write as _;
use std::process::{Child, Stdio};
use std::time::Duration;

use tempfile::NamedTempFile;

use crate::{Wait, environment, millrace};

const PRINT_MAX: Duration = Duration::from_secs(60);

/// A running `millrace` command. Dropping it ends the command.
#[derive(Debug)]
pub struct Terminal {
    script: Child,
    printed: NamedTempFile,
}

impl Terminal {
    /// Starts `millrace ARGUMENTS`, as a shell reads them.
    #[must_use]
    pub fn start(arguments: &str) -> Self {
        let printed = NamedTempFile::new().expect("a file");
        let line = format!("exec {} {arguments}", millrace().display());
        let script = environment::command("script")
            .args(["--quiet", "--flush", "--return", "--command", &line])
            .arg(printed.path())
            .env("TERM", "xterm")
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn();
        let script = script.expect("script is part of Debian");
        Self { script, printed }
    }

    /// Waits until the command has printed `part`, and returns all that it has printed.
    pub fn wait_for(&self, part: &str) -> String {
        Wait::at_most(PRINT_MAX).every_ms(50).value(part, || {
            let printed = std::fs::read(self.printed.path()).expect("readable");
            let text = String::from_utf8_lossy(&printed).replace('\r', "");
            if text.contains(part) {
                Ok(text)
            } else {
                Err(text)
            }
        })
    }

    /// Types `keys`; `\x03` is Ctrl-C.
    pub fn press(&mut self, keys: &str) {
        let input = self.script.stdin.as_mut().expect("piped");
        input.write_all(keys.as_bytes()).expect("typed");
    }

    /// Waits for the end of the command, and returns whether it succeeded.
    pub fn succeeds(mut self) -> bool {
        self.script.wait().expect("it ends").success()
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ = self.script.kill();
        let _ = self.script.wait();
    }
}
