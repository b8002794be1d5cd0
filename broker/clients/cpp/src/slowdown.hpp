#pragma once

#include <cstddef>
#include <cstdint>

#include "context.hpp"

namespace millrace::detail {

/// Decides how fast a worker receives while every call of its handler fails.
class Slowdown {
public:
    explicit Slowdown(WorkerContext& context) : context_(context) {}

    bool is_on() const;
    /// Whether messages that were never received should pass the failing ones at full speed.
    bool wants_untried() const { return is_on() && context_.loop.now() >= passes_from_; }
    /// The pause before the next receive of one message.
    Duration next_pause(bool is_passing);

    /// `attempt` is the lowest receive count among the failed messages.
    void count_failure(std::size_t messages, std::uint64_t attempt);
    void count_success();

private:
    WorkerContext& context_;

    std::size_t failures_in_a_row_ = 0;
    /// Whether any of those failures was a first attempt.
    bool has_failed_first_ = false;
    std::uint64_t failed_attempt_ = 1;
    int pauses_ = 0;
    Time passes_from_ = Time::max();
    Time recurs_until_ = Time::min();
};

}  // namespace millrace::detail
