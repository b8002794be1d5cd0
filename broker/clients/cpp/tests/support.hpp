// The tests need a broker in MILLRACE_SERVER. tests/clients/run builds and runs them.
#pragma once

#include <functional>
#include <stdexcept>
#include <string>
#include <vector>

#include <millrace/client.hpp>

using namespace std::chrono_literals;

#define TEST(name)                                                           \
    static void name();                                                      \
    [[maybe_unused]] static const bool name##_added = add_test(#name, name); \
    static void name()

#define CHECK(...) check((__VA_ARGS__), #__VA_ARGS__, __LINE__)

using Strings = std::vector<std::string>;

bool add_test(const char* name, void (*test)());
void check(bool holds, const char* condition, int line);

bool contains(const std::string& text, const std::string& part);

/// Fails if the condition does not hold within two minutes.
void wait_until(const std::function<bool()>& condition);

/// Creates a queue with this configuration, and returns its name.
std::string new_queue(const millrace::Client& client, const std::string& config = "{}");

/// The key of each event is the first letter of its id.
std::vector<millrace::Event> events_with_ids(const Strings& ids);

/// Receives and acks all ready messages, and returns their ids.
Strings drain(const millrace::Queue& queue);

/// Returns the exception of this class that the action must throw.
template <typename Expected>
Expected thrown_by(const std::function<void()>& action) {
    try {
        action();
    } catch (const Expected& error) {
        return error;
    }
    throw std::logic_error("nothing was thrown");
}

template <typename Expected>
Expected error_of(const millrace::EventResult& result) {
    CHECK(result.error != nullptr);
    return thrown_by<Expected>([&] { std::rethrow_exception(result.error); });
}
