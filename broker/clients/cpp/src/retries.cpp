#include "retries.hpp"

#include "encoding.hpp"

namespace millrace::detail {

Duration backoff(int failures) {
    const Duration full = std::min<Duration>(25ms * (1 << std::clamp(failures, 1, 7)), 2s);
    return full - Duration(random_below(full.count() / 2));
}

MaybeFailure Retries::wait_after(const Failure& failure) {
    is_in_doubt_ = is_in_doubt_ || failure.is_in_doubt;
    ++failures_;
    if (failure.is_timeout) {
        ++timeouts_;
    }

    const Duration pause = std::max(backoff(failures_), failure.requested_pause());
    if (!failure.is_transient || Clock::now() + pause >= deadline_) {
        return failure;
    }
    if (abort_.wait_for(pause)) {
        return closed_failure();
    }

    // A suspended process may wake up after the broker has forgotten the idempotency key.
    if (Clock::now() >= deadline_) {
        return failure;
    }
    return std::nullopt;
}

}  // namespace millrace::detail
