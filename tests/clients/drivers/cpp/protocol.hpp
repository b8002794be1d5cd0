// Converts between the protocol's JSON and the library's types.
#pragma once

#include <cstdint>
#include <fstream>
#include <sstream>
#include <string>
#include <typeindex>

#include <millrace/millrace.hpp>

namespace protocol {

using nlohmann::json;
using std::chrono::seconds;

inline const std::string base64_digits =
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

inline std::string decode_base64(const std::string& text) {
    const std::string digits = text.substr(0, text.find('='));
    std::string bytes;
    for (std::size_t start = 0; start < digits.size(); start += 4) {
        const std::size_t count = std::min<std::size_t>(4, digits.size() - start);
        std::size_t group = 0;
        for (std::size_t index = 0; index < count; ++index) {
            group |= base64_digits.find(digits[start + index]) << (18 - 6 * index);
        }
        for (std::size_t index = 0; index + 1 < count; ++index) {
            bytes += static_cast<char>(group >> (16 - 8 * index));
        }
    }
    return bytes;
}

inline std::string encode_base64(const std::string& bytes) {
    std::string text;
    for (std::size_t start = 0; start < bytes.size(); start += 3) {
        const std::size_t count = std::min<std::size_t>(3, bytes.size() - start);
        std::size_t group = 0;
        for (std::size_t index = 0; index < count; ++index) {
            group |= static_cast<std::uint8_t>(bytes[start + index]) << (16 - 8 * index);
        }
        for (std::size_t index = 0; index < 4; ++index) {
            text += index <= count ? base64_digits[group >> (18 - 6 * index) & 63] : '=';
        }
    }
    return text;
}

/// Sets an option if the command has its field.
template <typename Value, typename Option>
void take(const json& fields, const char* name, Option& option) {
    using Field = std::conditional_t<std::is_same_v<Value, seconds>, int, Value>;
    if (fields.contains(name)) {
        option = Value(fields[name].get<Field>());
    }
}

inline millrace::ClientOptions client_options(const json& command) {
    millrace::ClientOptions options;
    take<std::vector<std::string>>(command, "urls", options.urls);
    take<std::string>(command, "token", options.token);
    take<std::string>(command, "ca", options.ca_file);
    take<std::string>(command, "cert", options.cert_file);
    take<std::string>(command, "key", options.key_file);
    take<seconds>(command, "timeout", options.timeout);
    take<seconds>(command, "request_timeout", options.request_timeout);
    take<bool>(command, "follow_leader", options.follow_leader);

    if (command.contains("token_file")) {
        options.token_function = [path = command["token_file"].get<std::string>()] {
            std::ostringstream token;
            token << std::ifstream(path).rdbuf();
            return token.str();
        };
    }
    return options;
}

inline millrace::BatchOptions worker_options(const json& command) {
    millrace::BatchOptions options;
    take<int>(command, "concurrency", options.concurrency);
    take<bool>(command, "ordered", options.ordered);
    take<seconds>(command, "lease", options.lease);
    take<seconds>(command, "handler_timeout", options.handler_timeout);
    take<seconds>(command, "grace", options.grace);
    take<bool>(command, "until_empty", options.until_empty);
    take<bool>(command, "slow_down", options.slow_down);
    take<bool>(command, "narrow", options.narrow);
    take<int>(command, "batch_max", options.batch_max);
    take<seconds>(command, "batch_wait", options.batch_wait);
    return options;
}

inline millrace::Attribute attribute(const json& value) {
    if (value.is_string()) {
        return value.get<std::string>();
    }
    if (value.is_boolean()) {
        return value.get<bool>();
    }
    return value.get<std::int64_t>();
}

inline millrace::Event event(const json& fields) {
    millrace::Event event;
    take<std::string>(fields, "id", event.id);
    take<std::string>(fields, "type", event.type);
    take<std::string>(fields, "source", event.source);
    take<std::string>(fields, "subject", event.subject);
    take<std::string>(fields, "key", event.key);
    take<std::string>(fields, "content_type", event.content_type);
    take<std::string>(fields, "traceparent", event.traceparent);
    take<std::string>(fields, "tracestate", event.tracestate);
    take<seconds>(fields, "delay", event.delay);

    const json extensions = fields.value("extensions", json::object());
    for (const auto& [name, value] : extensions.items()) {
        event.extensions[name] = attribute(value);
    }

    if (fields.contains("json")) {
        event.data = millrace::Data::json(json::parse(fields["json"].get<std::string>()));
    } else if (fields.contains("text")) {
        event.data = millrace::Data::text(fields["text"]);
    } else if (fields.contains("base64")) {
        event.data = millrace::Data::bytes(decode_base64(fields["base64"]));
    }
    return event;
}

inline json describe(const millrace::Message& message) {
    json fields = {
        {"id", message.id},
        {"type", message.type},
        {"source", message.source},
        {"subject", message.subject},
        {"key", message.key},
        {"content_type", message.content_type},
        {"traceparent", message.traceparent},
        {"tracestate", message.tracestate},
        {"receipt", message.receipt},
        {"sequence", message.sequence},
        {"receive_count", message.receive_count},
    };
    for (const auto& entry : message.attributes) {
        json& field = fields["attributes"][entry.first];
        std::visit([&](const auto& value) { field = value; }, entry.second.value());
    }

    const std::string& content = message.data.content();
    switch (message.data.form()) {
        case millrace::Data::Form::json: fields["json"] = content; break;
        case millrace::Data::Form::text: fields["text"] = content; break;
        case millrace::Data::Form::bytes: fields["base64"] = encode_base64(content); break;
        case millrace::Data::Form::none: break;
    }
    return fields;
}

inline json describe(const std::vector<millrace::Message>& messages) {
    json list = json::array();
    for (const millrace::Message& message : messages) {
        list.push_back(describe(message));
    }
    return list;
}

inline json describe(const millrace::Accepted& accepted) {
    json fields = {
        {"id", accepted.id}, {"sequence", accepted.sequence}, {"duplicate", accepted.duplicate}};
    if (accepted.deliveries) {
        fields["deliveries"] = *accepted.deliveries;
    }
    return fields;
}

inline json describe(const millrace::Error& error) {
    using namespace millrace;
    static const std::map<std::type_index, std::string> kinds = {
        {typeid(InvalidArgument), "InvalidArgument"},
        {typeid(BadAddress), "BadAddress"},
        {typeid(CertificateError), "CertificateError"},
        {typeid(AuthError), "AuthError"},
        {typeid(Unavailable), "Unavailable"},
        {typeid(OutcomeUnknown), "OutcomeUnknown"},
        {typeid(NotFound), "NotFound"},
        {typeid(TooLarge), "TooLarge"},
        {typeid(QueueFull), "QueueFull"},
        {typeid(RateLimited), "RateLimited"},
        {typeid(LeaseLost), "LeaseLost"},
        {typeid(Refused), "Refused"},
        {typeid(HandlersStuck), "HandlersStuck"},
        {typeid(Closed), "Closed"},
    };

    const Problem& problem = error.problem();
    return {
        {"kind", kinds.at(typeid(error))},  {"code", problem.code},
        {"status", problem.status},         {"pointer", problem.pointer},
        {"request_id", problem.request_id}, {"text", error.what()},
    };
}

}  // namespace protocol
