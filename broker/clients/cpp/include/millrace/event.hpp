// Events as they are sent, and messages as they are received.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <type_traits>
#include <utility>
#include <variant>

#include "millrace/conversion.hpp"

namespace millrace {

namespace detail {
class Flag;
}

/// The data of an event, or the body of a request or response.
class Data {
public:
    enum class Form { none, json, text, bytes };

    Data() = default;
    Data(Form form, std::string content) : form_(form), content_(std::move(content)) {}

    /// Throws `InvalidArgument` for NaN, an infinity, or a string that is not UTF-8.
    static Data json(const nlohmann::json& value) { return encoded_json(detail::encode(value)); }
    /// JSON that is already encoded. It keeps all digits of its numbers.
    static Data encoded_json(std::string text) { return {Form::json, std::move(text)}; }
    /// Text in UTF-8.
    static Data text(std::string text) { return {Form::text, std::move(text)}; }
    static Data bytes(std::string bytes) { return {Form::bytes, std::move(bytes)}; }

    Form form() const noexcept { return form_; }
    /// The JSON text, the text or the bytes.
    const std::string& content() const noexcept { return content_; }
    /// Reads the content as JSON, or throws `BadData`. No data is null.
    // Inlined, since its symbol would be the same for all versions of nlohmann/json in a program.
    [[gnu::always_inline]] nlohmann::json parse() const {
        return form_ == Form::none ? nlohmann::json() : detail::decode<nlohmann::json>(content_);
    }

private:
    Form form_ = Form::none;
    std::string content_;
};

/// The value of an extension: a string, an integer or a boolean.
class Attribute {
public:
    using Value = std::variant<std::string, std::int64_t, bool>;

    Attribute() = default;
    Attribute(std::string text) : value_(std::move(text)) {}
    Attribute(const char* text) : value_(std::string(text)) {}
    Attribute(bool flag) : value_(flag) {}
    template <typename Integer, std::enable_if_t<std::is_integral_v<Integer>, int> = 0>
    Attribute(Integer number) : value_(static_cast<std::int64_t>(number)) {}
    Attribute(double) = delete;

    const Value& value() const noexcept { return value_; }
    /// The value as text, whatever its type.
    std::string text() const;

private:
    Value value_;
};

/// A CloudEvent to publish or send. All fields are optional.
struct Event {
    Data data{};
    /// The `partitionkey`. A FIFO queue keeps the order of each key.
    std::string key{};
    /// By default "millrace.message".
    std::string type{};
    /// By default a random UUID.
    std::string id{};
    /// By default "/millrace/client".
    std::string source{};
    std::string subject{};
    /// By default it follows from the data.
    std::string content_type{};
    std::string traceparent{};
    std::string tracestate{};
    /// Until delivery, by this machine's clock. It overrides the queue's `delay_seconds`.
    std::optional<std::chrono::milliseconds> delay{};
    /// Further attributes, such as `priority` or `deduplicationid`.
    std::map<std::string, Attribute> extensions{};
};

/// Says that the broker has stored an event.
struct Accepted {
    std::string id;
    /// The event's number in its topic or queue.
    std::uint64_t sequence = 0;
    /// The number of messages that a topic made of it.
    std::optional<std::uint64_t> deliveries;
    /// Deduplication recognized it, and the numbers are those of the original.
    bool duplicate = false;
};

/// Tells a handler that its outcome will be ignored: its lease is lost, or its time is over.
class Cancellation {
public:
    /// One that never happens.
    Cancellation() = default;
    explicit Cancellation(std::shared_ptr<const detail::Flag> flag) : flag_(std::move(flag)) {}

    bool requested() const noexcept;
    /// Sleeps until the cancellation, or for this long at most. Returns `requested()`.
    bool wait_for(std::chrono::milliseconds limit) const;

private:
    std::shared_ptr<const detail::Flag> flag_;
};

/// Where a dead letter comes from, and why.
struct DeadLetter {
    std::string queue;
    std::string reason;
    std::string detail;
};

/// A leased message. An attribute that the event lacks is empty.
struct Message {
    Data data;
    std::string key;
    std::string type;
    std::string id;
    std::string source;
    std::string subject;
    std::string content_type;
    std::string traceparent;
    std::string tracestate;
    /// The other attributes, such as `time` and the extensions.
    std::map<std::string, Attribute> attributes;

    std::string receipt;
    std::uint64_t sequence = 0;
    /// The number of this attempt, from 1.
    std::uint64_t receive_count = 0;
    std::optional<DeadLetter> dead_letter;
    /// The messages of a batch share one.
    Cancellation cancellation;
};

}  // namespace millrace
