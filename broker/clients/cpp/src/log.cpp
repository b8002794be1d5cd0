#include "log.hpp"

#include <cstdio>

namespace millrace::detail {
namespace {

constexpr Duration quiet_time = 10s;
constexpr std::size_t causes_max = 1000;

const char* label(LogLevel level) {
    switch (level) {
        case LogLevel::info: return "INFO";
        case LogLevel::warning: return "WARN";
        default: return "ERROR";
    }
}

}  // namespace

void Log::write(LogLevel level, const std::string& text) const {
    try {
        if (sink_) {
            sink_(level, text);
            return;
        }
    } catch (...) {
        // A failing sink must not change the outcome of a call, and the line is not lost.
    }
    std::fprintf(stderr, "%s millrace: %s\n", label(level), text.c_str());
}

void Log::throttled(LogLevel level, const std::string& cause, const std::string& text) {
    int left_out = 0;
    {
        const std::lock_guard lock(mutex_);
        if (repeats_by_cause_.size() > causes_max) {
            repeats_by_cause_.clear();
        }

        Repeats& repeats = repeats_by_cause_[std::hash<std::string>()(cause)];
        if (Clock::now() < repeats.quiet_until) {
            ++repeats.count;
            return;
        }
        left_out = repeats.count;
        repeats = {Clock::now() + quiet_time, 0};
    }

    if (left_out > 0) {
        write(level, text + " (and " + std::to_string(left_out) + " times before)");
    } else {
        write(level, text);
    }
}

}  // namespace millrace::detail
