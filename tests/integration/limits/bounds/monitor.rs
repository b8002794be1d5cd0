//! [`Monitored`]: a broker whose memory and processor time are measured and capped.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread::JoinHandle;
use std::time::Duration;

use millrace_tests::{Broker, Client};

/// The broker is killed at this resident size, so that a failing test spares the machine.
const KILLED_MIB: u64 = 1_024;

/// A broker with one serving thread, which may push to loopback alone.
pub(super) struct Monitored {
    pub(super) broker: Broker,
    pub(super) client: Client,
    peak_mib: Arc<AtomicU64>,
    is_done: Arc<AtomicBool>,
    sampler: Option<JoinHandle<()>>,
}

/// What a request cost the broker.
#[derive(Debug)]
pub(super) struct Cost {
    /// Growth of the resident size.
    pub(super) mib: u64,
    pub(super) cpu: Duration,
}

impl Monitored {
    pub(super) fn start() -> Self {
        let more = ["--threads", "1", "--push-allow", "127.0.0.1/32"];
        let broker = Broker::start_with_flags(&more);
        let (peak_mib, is_done) = (Arc::<AtomicU64>::default(), Arc::<AtomicBool>::default());
        let (pid, peak, done) = (broker.pid(), Arc::clone(&peak_mib), Arc::clone(&is_done));
        let sampler = std::thread::spawn(move || {
            while !done.load(SeqCst) {
                let mib = resident_mib(pid);
                peak.fetch_max(mib, SeqCst);
                if mib > KILLED_MIB {
                    eprintln!("the broker is killed at {mib} MiB");
                    let _ = millrace_tests::command("kill")
                        .args(["-KILL", &pid.to_string()])
                        .status();
                    return;
                }
                std::thread::sleep(Duration::from_millis(10));
            }
        });
        Self {
            client: broker.client(),
            broker,
            peak_mib,
            is_done,
            sampler: Some(sampler),
        }
    }

    /// Runs `request`, and measures its cost.
    pub(super) fn measure<T>(&self, request: impl FnOnce() -> T) -> (T, Cost) {
        let pid = self.broker.pid();
        let (mib, cpu) = (resident_mib(pid), self.cpu());
        self.peak_mib.store(mib, SeqCst);
        let result = request();
        let peak = self.peak_mib.load(SeqCst).max(resident_mib(pid));
        let cost = Cost {
            mib: peak.saturating_sub(mib),
            cpu: self.cpu().saturating_sub(cpu),
        };
        (result, cost)
    }

    /// Runs `request`, which must grow the broker by less than 64 MiB.
    #[track_caller]
    pub(super) fn in_little_memory<T>(&self, request: impl FnOnce() -> T) -> T {
        let (result, cost) = self.measure(request);
        assert!(cost.mib < 64, "{cost:?}");
        result
    }

    /// The processor time of the broker so far. Linux counts it in hundredths of a second.
    pub(super) fn cpu(&self) -> Duration {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.broker.pid()));
        let stat = stat.expect("the broker runs");
        let (_, fields) = stat.rsplit_once(')').expect("a name in brackets");
        let ticks = fields.split_whitespace().skip(11).take(2);
        let ticks: u64 = ticks.map(|it| it.parse::<u64>().expect("a number")).sum();
        Duration::from_millis(10 * ticks)
    }

    /// Asserts that `light` is served while the broker works on `heavy`: it is sent once the broker
    /// has computed for a while, and must end first.
    #[track_caller]
    pub(super) fn serves_meanwhile<T: Send>(
        &self,
        heavy: impl FnOnce() -> T + Send,
        light: impl FnOnce(),
    ) -> T {
        let busy = self.cpu() + Duration::from_millis(100);
        std::thread::scope(|scope| {
            let heavy = scope.spawn(heavy);
            while self.cpu() < busy && !heavy.is_finished() {
                std::thread::sleep(Duration::from_millis(5));
            }
            light();
            assert!(
                !heavy.is_finished(),
                "the light request waited for the heavy one"
            );
            heavy.join().expect("the heavy request gets a response")
        })
    }
}

impl Drop for Monitored {
    fn drop(&mut self) {
        self.is_done.store(true, SeqCst);
        let _ = self.sampler.take().map(JoinHandle::join);
    }
}

fn resident_mib(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    kib.unwrap_or(0) / 1_024
}
