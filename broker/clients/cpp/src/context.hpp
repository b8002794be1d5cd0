#pragma once

#include <atomic>
#include <exception>
#include <optional>
#include <string>
#include <utility>

#include "leases.hpp"
#include "millrace/worker.hpp"
#include "threads.hpp"
#include "transport.hpp"

namespace millrace::detail {

/// What the parts of a worker share. Only the loop's thread changes it, apart from the atomics.
struct WorkerContext {
    WorkerContext(Transport& client, const std::string& queue_path, BatchOptions checked_options)
        : transport(client),
          path(queue_path),
          options(std::move(checked_options)),
          // A frozen node must leave time to try the others before a lease ends.
          leases(client, queue_path, ended,
                 std::min(client.settings().request_timeout, Duration(options.lease) / 6)),
          is_ordered(options.ordered.value_or(true)) {}

    bool is_stopping() const { return stopped.is_set(); }

    /// Ends the receiving. Running calls go on until `deadline`, or that of an earlier stop.
    void stop(Time deadline) {
        grace_ends = std::min(grace_ends, deadline);
        stopped.set();
        loop.post([] {});
    }

    /// Stops the worker, which then throws the first such failure.
    void fail(const Failure& cause) {
        if (!failure) {
            failure = cause;
        }
        stop(loop.now() + options.grace);
    }

    void warn(const std::string& text) { transport.log().warn(path + ": " + text); }

    /// Runs `send` on another thread, and then `apply` with its reply on the loop's.
    template <typename Send, typename Apply>
    void start_request(Send send, Apply apply) {
        requests.start([this, send = std::move(send), apply = std::move(apply)]() mutable {
            try {
                loop.post([reply = send(), apply = std::move(apply)]() mutable { apply(reply); });
            } catch (...) {
                loop.post([error = std::current_exception()] { std::rethrow_exception(error); });
            }
        });
    }

    Transport& transport;
    const std::string path;
    const BatchOptions options;
    Loop loop;
    /// Ends the long poll.
    Flag stopped;
    /// Ends all requests.
    Flag ended;
    Leases leases;
    Threads requests;

    std::atomic<bool> is_paused{false};
    /// A worker that follows the kind is ordered until the broker refuses that.
    bool is_ordered;
    Time grace_ends = Time::max();
    MaybeFailure failure;
};

}  // namespace millrace::detail
