#pragma once

#include <functional>
#include <map>
#include <mutex>
#include <string>

#include "clock.hpp"
#include "millrace/client.hpp"

namespace millrace::detail {

class Log {
public:
    using Sink = std::function<void(LogLevel, const std::string&)>;

    /// Without a sink, it writes to standard error.
    explicit Log(Sink sink) : sink_(std::move(sink)) {}

    void write(LogLevel level, const std::string& text) const;
    /// Writes one line for a cause in 10 s, with the number of those that it has left out.
    void throttled(LogLevel level, const std::string& cause, const std::string& text);
    void warn(const std::string& text) { throttled(LogLevel::warning, text, text); }

private:
    struct Repeats {
        Time quiet_until;
        int count = 0;
    };

    Sink sink_;
    std::mutex mutex_;
    std::map<std::size_t, Repeats> repeats_by_cause_;
};

}  // namespace millrace::detail
