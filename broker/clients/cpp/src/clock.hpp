#pragma once

#include <algorithm>
#include <chrono>

namespace millrace::detail {

using namespace std::chrono_literals;

using Clock = std::chrono::steady_clock;
using Time = Clock::time_point;
using Duration = std::chrono::milliseconds;
using Seconds = std::chrono::seconds;

/// Longer than any process runs, and short enough that sums of times do not overflow.
constexpr Duration forever = std::chrono::hours(24 * 365 * 30);

/// Makes an application's duration, such as `max()`, safe to add to a time.
inline Duration bounded(Duration duration) {
    return std::clamp(duration, Duration::zero(), forever);
}

}  // namespace millrace::detail
