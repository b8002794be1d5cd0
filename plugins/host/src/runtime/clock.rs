//! [`Clock`]: a thread that counts milliseconds while a plugin runs, and sleeps otherwise.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use wasmtime::Engine;

/// Length of one epoch: how long a guest runs before it yields.
pub(crate) const TICK: Duration = Duration::from_millis(1);

/// Ticks before the first yield of a call. The first tick may occur immediately.
pub(crate) const FIRST_SLICE_TICKS: u32 = 2;

/// Maximum length of a call's first slice.
pub(crate) const FIRST_SLICE: Duration = TICK.saturating_mul(FIRST_SLICE_TICKS);

/// Advances the engine's epoch while at least one [`Running`] lives. An idle broker has no timer.
pub(crate) struct Clock {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    running: AtomicUsize,
    /// Whether a call has begun during the present tick.
    was_used: AtomicBool,
    parked: AtomicBool,
    stopped: AtomicBool,
}

/// Keeps the clock ticking.
pub(crate) struct Running<'c>(&'c Clock);

impl Clock {
    /// A clock for `engine`.
    pub(crate) fn start(engine: Engine) -> std::io::Result<Self> {
        let shared = Arc::new(Shared::default());
        let ticking = Arc::clone(&shared);
        let thread = thread::Builder::new()
            .name("plugin-clock".into())
            .spawn(move || tick(&ticking, &engine))?;
        Ok(Self {
            shared,
            thread: Some(thread),
        })
    }

    /// Ticks until the result is dropped.
    pub(crate) fn run(&self) -> Running<'_> {
        self.shared.was_used.store(true, Ordering::Relaxed);
        self.shared.running.fetch_add(1, Ordering::SeqCst);
        self.wake();
        Running(self)
    }

    /// The number of running calls.
    pub(crate) fn running(&self) -> usize {
        self.shared.running.load(Ordering::Relaxed)
    }

    fn wake(&self) {
        // The thread writes `parked` and then reads `running`; callers do the reverse. At least one
        // sees the other's write, so no call runs without a clock.
        if self.shared.parked.swap(false, Ordering::SeqCst)
            && let Some(thread) = &self.thread
        {
            thread.thread().unpark();
        }
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        let before = self.0.shared.running.fetch_sub(1, Ordering::SeqCst);
        assert!(before > 0, "every end of a run follows its begin");
    }
}

impl Drop for Clock {
    fn drop(&mut self) {
        self.shared.stopped.store(true, Ordering::SeqCst);
        if let Some(thread) = self.thread.take() {
            thread.thread().unpark();
            // A panic of the thread was reported where it happened.
            let _ = thread.join();
        }
    }
}

/// Parks after the first tick in which no call began or ran. A slow stream thus costs two wake-ups
/// per event, and a fast one never has to wake the thread.
fn tick(shared: &Shared, engine: &Engine) {
    while !shared.stopped.load(Ordering::SeqCst) {
        if !shared.was_used.load(Ordering::Relaxed) && shared.running.load(Ordering::SeqCst) == 0 {
            park(shared);
        }
        shared.was_used.store(false, Ordering::Relaxed);

        thread::sleep(TICK);
        engine.increment_epoch();
    }
}

fn park(shared: &Shared) {
    shared.parked.store(true, Ordering::SeqCst);
    while shared.running.load(Ordering::SeqCst) == 0
        && shared.parked.load(Ordering::SeqCst)
        && !shared.stopped.load(Ordering::SeqCst)
    {
        thread::park();
    }
    shared.parked.store(false, Ordering::SeqCst);
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    /// The number of times that the clock's thread has slept. No other test here has a clock.
    fn sleeps() -> Option<u64> {
        // The threads of other tests may end at any time.
        let read =
            |task: &std::fs::DirEntry, file| std::fs::read_to_string(task.path().join(file)).ok();
        let mut tasks = std::fs::read_dir("/proc/self/task").unwrap().flatten();
        let task =
            tasks.find(|task| read(task, "comm").is_some_and(|it| it.trim() == "plugin-clock"))?;
        let status = read(&task, "status")?;
        let count = status
            .lines()
            .find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"))?;
        count.trim().parse().ok()
    }

    fn eventually(what: &str, holds: impl Fn() -> bool) {
        let began = std::time::Instant::now();
        while !holds() {
            assert!(began.elapsed() < Duration::from_secs(60), "never: {what}");
            thread::sleep(TICK);
        }
    }

    #[test]
    fn it_ticks_while_something_runs_and_sleeps_otherwise() {
        let mut config = wasmtime::Config::new();
        config.epoch_interruption(true);
        let clock = Clock::start(Engine::new(&config).unwrap()).unwrap();
        eventually("the thread names itself", || sleeps().is_some());
        let sleeps = || sleeps().unwrap();
        for _ in 0..3 {
            let running = clock.run();
            let before = sleeps();
            // More ticks than an idle clock makes.
            let enough = before + 100;
            eventually("it ticks while something runs", || sleeps() > enough);
            drop(running);
            eventually("it parks", || clock.shared.parked.load(Ordering::SeqCst));
            let before = sleeps();
            thread::sleep(Duration::from_millis(100));
            assert!(sleeps() <= before + 1, "it must sleep when nothing runs");
        }

        // A short call costs at most two ticks and the parking.
        let before = sleeps();
        drop(clock.run());
        eventually("it parks", || clock.shared.parked.load(Ordering::SeqCst));
        assert!(sleeps() <= before + 4, "it must not tick on after a call");
    }
}
