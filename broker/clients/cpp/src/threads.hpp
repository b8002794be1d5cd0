// What threads share: a flag, a pool of them, and the inbox of a worker's loop.
#pragma once

#include <atomic>
#include <condition_variable>
#include <deque>
#include <functional>
#include <mutex>
#include <thread>
#include <vector>

#include "clock.hpp"

namespace millrace::detail {

using Task = std::function<void()>;

/// Is set once, and wakes those that wait for it.
class Flag {
public:
    void set();
    bool is_set() const noexcept { return is_set_; }
    /// Returns whether it is set.
    bool wait_for(Duration limit) const;

private:
    mutable std::mutex mutex_;
    mutable std::condition_variable changed_;
    std::atomic<bool> is_set_{false};
};

/// Runs each task at once, on an idle thread or a new one.
class Threads {
public:
    ~Threads() { join(); }

    /// Throws if the system has no thread to give.
    void start(Task task);
    /// Waits for all tasks. None may be started from then on.
    void join();

private:
    void serve();

    std::mutex mutex_;
    std::condition_variable changed_;
    std::deque<Task> tasks_;
    std::vector<std::thread> threads_;
    std::size_t idle_threads_ = 0;
    bool is_ending_ = false;
};

/// Lets one thread own a worker's state. Other threads post their changes to it as tasks.
class Loop {
public:
    /// For any thread.
    void post(Task task);

    /// Waits for tasks or the next due time, and runs the tasks in their order.
    void turn();
    /// The time of this turn.
    Time now() const { return now_; }
    /// Whether a time has come. If not, the next turn is no later.
    bool reached(Time time);

private:
    std::mutex mutex_;
    std::condition_variable posted_;
    std::vector<Task> tasks_;
    Time now_;
    Time next_turn_;
};

}  // namespace millrace::detail
