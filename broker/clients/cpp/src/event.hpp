// Events and messages in their JSON form.
#pragma once

#include <string>

#include "json.hpp"
#include "millrace/event.hpp"

namespace millrace::detail {

struct EncodedEvent {
    std::string json;
    std::string id;
    std::string key;
    bool has_base64 = false;
};

/// Throws `InvalidArgument` for what JSON cannot hold. The broker checks the values.
EncodedEvent encode_event(const Event& event);

Message decode_message(const JsonView& received);

}  // namespace millrace::detail
