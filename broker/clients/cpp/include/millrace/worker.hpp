// Workers, and what their handlers can throw.
#pragma once

#include <chrono>
#include <cstdint>
#include <exception>
#include <functional>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string>

#include "millrace/event.hpp"

namespace millrace {

namespace detail {
class Pool;
}

/// A handler throws this to get its message again. Unlike another exception, it is no error.
class Retry : public std::runtime_error {
public:
    /// After the queue's `retry_seconds`.
    explicit Retry(const std::string& reason = "") : std::runtime_error(reason) {}
    explicit Retry(std::chrono::seconds delay, const std::string& reason = "")
        : std::runtime_error(reason), delay_(delay) {}
    /// A delay needs its unit, and 0 would pass for a null pointer to a reason.
    explicit Retry(int, const std::string& = "") = delete;

    std::optional<std::chrono::seconds> delay() const noexcept { return delay_; }

private:
    std::optional<std::chrono::seconds> delay_;
};

/// A handler throws this to dead-letter its message, or delete it without a dead-letter queue.
class Reject : public std::runtime_error {
public:
    /// In a batch it names no message, so the batch is narrowed down as after an error.
    explicit Reject(const std::string& reason = "") : std::runtime_error(reason) {}
    /// Rejects only this message of a batch. The handler then gets the others again.
    Reject(const Message& message, const std::string& reason)
        : std::runtime_error(reason), receipt_(std::make_shared<std::string>(message.receipt)) {}

    /// The receipt of the message that it names. Empty if it names none.
    std::string receipt() const { return receipt_ ? *receipt_ : std::string(); }

private:
    // Shared, since copying an exception must not throw.
    std::shared_ptr<const std::string> receipt_;
};

struct WorkerOptions {
    /// The calls of the handler at a time, each on a thread: 1 to 1,000.
    int concurrency = 1;
    /// Whether the messages of a key are handled in turn. By default, they are in a FIFO queue.
    std::optional<bool> ordered{};
    /// Replaces the queue's `visibility_seconds`, and is extended meanwhile: 3 s to 12 h.
    std::chrono::seconds lease{30};
    /// A call is then cancelled, and its messages are nacked.
    std::chrono::milliseconds handler_timeout = std::chrono::hours(1);
    /// How long calls go on after a stop. They are then cancelled, and their messages released.
    std::chrono::milliseconds grace = std::chrono::seconds(20);
    /// Works until no message is ready and the worker holds none.
    bool until_empty = false;
    /// Gets the handler's errors instead of the log, on the handler's thread.
    std::function<void(const Message&, const std::exception_ptr&)> on_error{};
    /// Receives slowly once the calls of 10 messages in a row have failed, until one succeeds.
    bool slow_down = true;
};

struct BatchOptions : WorkerOptions {
    /// A batch starts when it has so many messages: 1 to 1,000.
    int batch_max = 100;
    /// Or this long after its first message has arrived.
    std::chrono::milliseconds batch_wait = std::chrono::seconds(1);
    /// Hands a failed batch over again in halves, until its bad messages are alone. With `false`,
    /// an exception that names no message is the verdict of all.
    bool narrow = true;
};

/// The verdicts of a worker and its handlers, whether or not the broker has confirmed them.
struct Counts {
    std::uint64_t acks = 0;
    std::uint64_t nacks = 0;
    std::uint64_t rejects = 0;
};

/// Calls a handler for the messages of a queue. It runs once. Any thread may call its methods,
/// but a signal handler cannot, since they lock and allocate: see `run_until_signal`.
class Worker {
public:
    Worker(Worker&&) noexcept;
    Worker& operator=(Worker&&) noexcept;
    /// Waits for cancelled handlers that have outlived `run`, since they may use what follows.
    ~Worker();

    /// Works until it is stopped, lets the running calls finish, and settles all messages.
    /// It waits out an absent broker, and throws an error with a permanent cause.
    Counts run();
    /// Like `run`, but SIGINT and SIGTERM stop it too. Their handlers are restored afterwards.
    Counts run_until_signal();

    /// Ends the receiving, and returns at once. A later call can shorten the grace.
    void stop();
    void stop(std::chrono::milliseconds grace);

    /// Starts no further calls, and releases the messages that wait for one.
    void pause();
    void resume();

    bool running() const;
    /// Whether it runs, and the broker served its latest request or has its first long poll.
    bool connected() const;
    bool paused() const;
    Counts counts() const;

private:
    friend class Queue;
    explicit Worker(std::unique_ptr<detail::Pool> pool);

    std::unique_ptr<detail::Pool> pool_;
};

}  // namespace millrace
