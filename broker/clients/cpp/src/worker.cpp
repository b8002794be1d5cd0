#include "millrace/worker.hpp"

#include <atomic>
#include <csignal>
#include <mutex>

#include "pool.hpp"

namespace millrace {
namespace {

/// Catches SIGINT and SIGTERM for as long as any instance exists.
class SignalWatch {
public:
    SignalWatch() {
        const std::lock_guard lock(mutex);
        if (instances++ > 0) {
            return;
        }

        was_signalled = false;
        struct sigaction action {};
        action.sa_handler = [](int) { was_signalled = true; };
        // A second signal ends the process, as it would without a worker.
        action.sa_flags = static_cast<int>(SA_RESTART | SA_RESETHAND);
        sigemptyset(&action.sa_mask);
        sigaction(SIGINT, &action, &previous_for_interrupt);
        sigaction(SIGTERM, &action, &previous_for_termination);
    }

    SignalWatch(const SignalWatch&) = delete;
    SignalWatch& operator=(const SignalWatch&) = delete;

    ~SignalWatch() {
        const std::lock_guard lock(mutex);
        if (--instances == 0) {
            sigaction(SIGINT, &previous_for_interrupt, nullptr);
            sigaction(SIGTERM, &previous_for_termination, nullptr);
        }
    }

    static bool has_caught() { return was_signalled; }

private:
    static inline std::atomic<bool> was_signalled{false};
    static inline std::mutex mutex;
    static inline int instances = 0;
    static inline struct sigaction previous_for_interrupt {};
    static inline struct sigaction previous_for_termination {};
};

}  // namespace

Worker::Worker(std::unique_ptr<detail::Pool> pool) : pool_(std::move(pool)) {}
Worker::Worker(Worker&&) noexcept = default;
Worker& Worker::operator=(Worker&&) noexcept = default;
Worker::~Worker() = default;

Counts Worker::run() { return pool_->run(nullptr); }

Counts Worker::run_until_signal() {
    const SignalWatch watch;
    return pool_->run(SignalWatch::has_caught);
}

void Worker::stop() { pool_->stop(pool_->grace()); }
void Worker::stop(std::chrono::milliseconds grace) { pool_->stop(grace); }
void Worker::pause() { pool_->set_paused(true); }
void Worker::resume() { pool_->set_paused(false); }

bool Worker::running() const { return pool_->is_running(); }
bool Worker::connected() const { return pool_->is_connected(); }
bool Worker::paused() const { return pool_->is_paused(); }
Counts Worker::counts() const { return pool_->counts(); }

}  // namespace millrace
