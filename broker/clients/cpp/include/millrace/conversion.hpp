// Converts between text and the application's nlohmann/json. The name of that type includes its
// version and options, so no function of the compiled library may take or return it.
#pragma once

#include <algorithm>
#include <cmath>
#include <string>

#include <nlohmann/json.hpp>

namespace millrace::detail {

[[noreturn]] void throw_invalid(std::string text);
[[noreturn]] void throw_bad_data(std::string text);

/// Whether it has no NaN or infinity, which nlohmann/json would write as null.
template <typename Json>
bool is_finite(const Json& value) {
    if (value.is_structured()) {
        return std::all_of(value.begin(), value.end(), is_finite<Json>);
    }
    return !value.is_number_float() || std::isfinite(value.template get<double>());
}

template <typename Json>
std::string encode(const Json& value) {
    if (!is_finite(value)) {
        throw_invalid("JSON has no NaN or infinity; send null or a string instead");
    }

    try {
        return value.dump();
    } catch (const typename Json::type_error&) {
        throw_invalid("a string is not UTF-8; send binary data with Data::bytes");
    }
}

template <typename Json>
Json decode(const std::string& text) {
    try {
        return Json::parse(text);
    } catch (const typename Json::exception& error) {
        throw_bad_data(error.what());
    }
}

}  // namespace millrace::detail
