//! Brokers whose syncs take a chosen time, through a preloaded library. Needs a C compiler.

use std::path::PathBuf;
use std::time::Duration;

use tempfile::TempDir;

use crate::broker::Broker;
use crate::cli::Cli;

/// The length of the file `DELAY_FILE` is the delay in milliseconds.
const SOURCE: &str = r"
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static int delayed(long call, int file) {
    struct stat delay;
    if (stat(DELAY_FILE, &delay) == 0) usleep(delay.st_size * 1000);
    return syscall(call, file);
}

int fsync(int file) { return delayed(SYS_fsync, file); }
int fdatasync(int file) { return delayed(SYS_fdatasync, file); }
";

/// One delay for the syncs of several brokers, as on shared storage. Dropping it ends the delay.
#[derive(Debug)]
pub struct SlowSyncs {
    folder: TempDir,
}

impl SlowSyncs {
    /// Compiles the library. There is no delay yet.
    ///
    /// # Panics
    /// When that fails.
    #[must_use]
    pub fn make() -> Self {
        let folder = TempDir::new().expect("a temporary folder");
        let syncs = Self { folder };
        std::fs::write(syncs.file("slow.c"), SOURCE).expect("written");

        let delay_file = format!("-DDELAY_FILE=\"{}\"", syncs.file("delay").display());
        Cli::program("cc")
            .args(["-shared", "-fPIC", &delay_file, "-o"])
            .arg(syncs.file("slow.so"))
            .arg(syncs.file("slow.c"))
            .ok();
        syncs
    }

    /// Applies the delay to a broker, from its next start.
    pub fn attach(&self, broker: &mut Broker) {
        broker.set("LD_PRELOAD", &self.file("slow.so").display().to_string());
    }

    /// Undoes [`SlowSyncs::attach`], from the broker's next start.
    pub fn detach(broker: &mut Broker) {
        broker.set("LD_PRELOAD", "");
    }

    /// Makes each sync take this much longer.
    ///
    /// # Panics
    /// When the delay cannot be stored.
    pub fn set(&self, delay: Duration) {
        let milliseconds = usize::try_from(delay.as_millis()).expect("a short delay");
        std::fs::write(self.file("delay"), vec![0; milliseconds]).expect("written");
    }

    fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }
}
