#include "slowdown.hpp"

namespace millrace::detail {
namespace {

// After so many failed messages in a row, the fault is more likely the handler's than theirs.
constexpr std::size_t failures_before_slowing = 10;
// How long an outage may last before the worker looks for good messages behind the failing ones.
constexpr Duration outage_patience = 30s;
// Failures that recur within this time come from the same backlog, and get no patience again.
constexpr Duration recurrence_time = 5min;
// A retry that fails again may be a bad message, which must not hold up the good ones behind it.
constexpr int retry_pause_level = 3;
// Once first attempts pass at full speed, second ones get this pause, to keep dead letters rare.
constexpr Duration passing_pause = 2s;

}  // namespace

bool Slowdown::is_on() const {
    return context_.options.slow_down && failures_in_a_row_ >= failures_before_slowing;
}

Duration Slowdown::next_pause(bool is_passing) {
    ++pauses_;
    if (failed_attempt_ > (is_passing ? 2U : 1U)) {
        return backoff(std::min(pauses_, retry_pause_level));
    }
    return is_passing ? passing_pause : backoff(pauses_);
}

void Slowdown::count_failure(std::size_t messages, std::uint64_t attempt) {
    const bool was_on = is_on();
    failures_in_a_row_ += messages;
    failed_attempt_ = attempt;
    has_failed_first_ = has_failed_first_ || attempt == 1;
    if (was_on || !is_on()) {
        return;
    }

    const Time now = context_.loop.now();
    const bool is_new = has_failed_first_ && now > recurs_until_;
    passes_from_ = is_new ? now + outage_patience : now;
    context_.warn("the handler fails for every message; slowing down until a call succeeds "
                  "(slow_down = false turns this off)");
}

void Slowdown::count_success() {
    if (is_on()) {
        recurs_until_ = context_.loop.now() + recurrence_time;
    }
    failures_in_a_row_ = 0;
    has_failed_first_ = false;
    pauses_ = 0;
}

}  // namespace millrace::detail
