#pragma once

#include "clock.hpp"
#include "failure.hpp"
#include "threads.hpp"

namespace millrace::detail {

/// The pause after so many failures in a row: from 50 ms up to 2 s, less up to half.
Duration backoff(int failures);

/// Follows the attempts of one request.
class Retries {
public:
    /// No attempt starts after the deadline, or once `abort` is set.
    Retries(Time deadline, const Flag& abort, bool is_in_doubt = false)
        : deadline_(deadline), abort_(abort), is_in_doubt_(is_in_doubt) {}

    /// Waits until the next attempt is due. If there is none, returns the failure that ends them.
    MaybeFailure wait_after(const Failure& failure);

    /// Whether any attempt may have had an effect.
    bool is_in_doubt() const { return is_in_doubt_; }
    int timeouts() const { return timeouts_; }
    /// The error for the caller of a request with an effect.
    Failure final_error(const Failure& last) const {
        return is_in_doubt_ ? last.as_unknown() : last;
    }

private:
    Time deadline_;
    const Flag& abort_;
    bool is_in_doubt_;
    int failures_ = 0;
    int timeouts_ = 0;
};

}  // namespace millrace::detail
