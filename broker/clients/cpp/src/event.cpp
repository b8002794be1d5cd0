#include "event.hpp"

#include <array>
#include <charconv>
#include <ctime>
#include <thread>

#include "encoding.hpp"
#include "failure.hpp"
#include "threads.hpp"

namespace millrace::detail {
namespace {

using Attributes = std::map<std::string, Attribute>;

std::string timestamp_after(Duration delay) {
    const auto now = std::chrono::system_clock::now().time_since_epoch();
    const Duration since_epoch = std::chrono::duration_cast<Duration>(now) + bounded(delay);
    const std::time_t seconds = since_epoch / 1s;

    std::tm calendar{};
    gmtime_r(&seconds, &calendar);
    std::array<char, 32> text{};
    std::strftime(text.data(), text.size(), "%Y-%m-%dT%H:%M:%S.", &calendar);

    const std::string milliseconds = std::to_string(1000 + since_epoch.count() % 1000).substr(1);
    return text.data() + milliseconds + "Z";
}

/// Whether text or bytes hold JSON that their content type announces. Text such as `42` stays text.
bool holds_json(const Event& event) {
    const JsonView content(event.data.content());
    const bool is_candidate =
        event.data.form() == Data::Form::bytes || content.is_object() || content.is_array();
    return is_candidate && is_json_type(event.content_type) && is_valid_json(content.raw());
}

/// Writes the data, and returns the content type that goes with it.
std::string write_data(const Event& event, JsonWriter& writer, EncodedEvent& encoded) {
    const Data::Form form = event.data.form();
    const std::string& content = event.data.content();
    if (form == Data::Form::none) {
        return {};
    }
    if (form == Data::Form::json && !is_valid_json(content)) {
        throw_invalid("the data is not valid JSON");
    }

    if (form == Data::Form::json || holds_json(event)) {
        writer.raw("data", content);
        return "application/json";
    }
    if (form == Data::Form::text) {
        writer.string("data", content);
        return "text/plain; charset=utf-8";
    }

    writer.string("data_base64", to_base64(content));
    encoded.has_base64 = true;
    return "application/octet-stream";
}

Attributes checked_extensions(const Event& event) {
    for (const char* name : {"specversion", "id", "type", "source", "subject", "datacontenttype",
                             "data", "data_base64"}) {
        if (event.extensions.count(name) > 0) {
            throw_invalid(std::string(name) + " cannot be an extension");
        }
    }
    return event.extensions;
}

void set_unless_empty(Attributes& attributes, const char* name, const std::string& value) {
    if (!value.empty()) {
        attributes[name] = value;
    }
}

Attribute decode_attribute(const JsonView& value) {
    const std::string_view text = value.raw();
    if (value.is_string()) {
        return value.string();
    }
    if (text == "true" || text == "false") {
        return text == "true";
    }

    std::int64_t number = 0;
    const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
    if (error == std::errc() && end == text.data() + text.size()) {
        return number;
    }
    return std::string(text);
}

/// The field of a message that holds this attribute, if it has one.
std::string* field_for(Message& message, std::string_view name) {
    static constexpr std::array<std::pair<std::string_view, std::string Message::*>, 8> fields{{
        {"id", &Message::id},
        {"type", &Message::type},
        {"source", &Message::source},
        {"subject", &Message::subject},
        {"partitionkey", &Message::key},
        {"datacontenttype", &Message::content_type},
        {"traceparent", &Message::traceparent},
        {"tracestate", &Message::tracestate},
    }};

    for (const auto& [attribute, field] : fields) {
        if (attribute == name) {
            return &(message.*field);
        }
    }
    return nullptr;
}

void decode_event(const JsonView& event, Message& message) {
    JsonView data;
    for (const auto& [name, value] : event.members()) {
        if (name == "data") {
            data = value;
        } else if (name == "data_base64") {
            message.data = Data::bytes(from_base64(value.string()));
        } else if (std::string* field = field_for(message, name)) {
            *field = value.is_string() ? value.string() : std::string(value.raw());
        } else {
            message.attributes.emplace(name, decode_attribute(value));
        }
    }

    if (data.is_string() && !message.content_type.empty() && !is_json_type(message.content_type)) {
        message.data = Data::text(data.string());
    } else if (!data.raw().empty()) {
        message.data = Data::encoded_json(std::string(data.raw()));
    }
}

}  // namespace

EncodedEvent encode_event(const Event& event) {
    EncodedEvent encoded;
    encoded.id = event.id.empty() ? random_uuid() : event.id;
    JsonWriter writer;

    Attributes attributes = checked_extensions(event);
    attributes.emplace("time", timestamp_after(0ms));
    attributes["specversion"] = "1.0";
    attributes["id"] = encoded.id;
    attributes["type"] = event.type.empty() ? "millrace.message" : event.type;
    attributes["source"] = event.source.empty() ? "/millrace/client" : event.source;
    set_unless_empty(attributes, "datacontenttype", write_data(event, writer, encoded));
    set_unless_empty(attributes, "datacontenttype", event.content_type);
    set_unless_empty(attributes, "subject", event.subject);
    set_unless_empty(attributes, "partitionkey", event.key);
    set_unless_empty(attributes, "traceparent", event.traceparent);
    set_unless_empty(attributes, "tracestate", event.tracestate);
    if (event.delay) {
        attributes["deliverat"] = timestamp_after(*event.delay);
    }

    // As text, a number can be a key whatever its size.
    if (const auto key = attributes.find("partitionkey"); key != attributes.end()) {
        encoded.key = key->second.text();
        key->second = encoded.key;
    }

    for (const auto& [name, attribute] : attributes) {
        const bool is_text = std::holds_alternative<std::string>(attribute.value());
        writer.raw(name, is_text ? quote(attribute.text()) : attribute.text());
    }
    encoded.json = writer.finish();
    return encoded;
}

Message decode_message(const JsonView& received) {
    Message message;
    for (const auto& [name, value] : received.members()) {
        if (name == "event") {
            decode_event(value, message);
        } else if (name == "receipt") {
            message.receipt = value.string();
        } else if (name == "sequence") {
            message.sequence = value.number();
        } else if (name == "receive_count") {
            message.receive_count = value.number();
        } else if (name == "dead_letter" && value.exists()) {
            message.dead_letter = DeadLetter{value["queue"].string(), value["reason"].string(),
                                             value["detail"].string()};
        }
    }
    return message;
}

}  // namespace millrace::detail

namespace millrace {

std::string Attribute::text() const {
    if (const auto* number = std::get_if<std::int64_t>(&value_)) {
        return std::to_string(*number);
    }
    if (const auto* flag = std::get_if<bool>(&value_)) {
        return *flag ? "true" : "false";
    }
    return std::get<std::string>(value_);
}

bool Cancellation::requested() const noexcept { return flag_ && flag_->is_set(); }

bool Cancellation::wait_for(std::chrono::milliseconds limit) const {
    if (flag_) {
        return flag_->wait_for(limit);
    }
    std::this_thread::sleep_for(limit);
    return false;
}

}  // namespace millrace
