#include "encoding.hpp"

#include <sys/random.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <charconv>
#include <cstdio>
#include <memory>
#include <system_error>

namespace millrace::detail {
namespace {

constexpr std::string_view base64_digits =
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

constexpr std::array<std::uint8_t, 256> base64_values = [] {
    std::array<std::uint8_t, 256> values{};
    for (std::size_t value = 0; value < base64_digits.size(); ++value) {
        values[static_cast<std::uint8_t>(base64_digits[value])] = static_cast<std::uint8_t>(value);
    }
    return values;
}();

bool is_space(char symbol) {
    return symbol == ' ' || symbol == '\t' || symbol == '\n' || symbol == '\r';
}

bool is_unreserved(char symbol) {
    return contains(base64_digits.substr(0, 62), {&symbol, 1}) || contains("-._~", {&symbol, 1});
}

void append_hex(std::string& text, std::uint8_t byte) {
    constexpr std::string_view digits = "0123456789abcdef";
    text += digits[byte >> 4];
    text += digits[byte & 15];
}

/// Asks the system each time: a generator's state would be the same in all children of a fork.
template <typename Value>
Value random_value() {
    Value value{};
    if (getentropy(&value, sizeof value) != 0) {
        throw std::system_error(errno, std::generic_category(), "getentropy");
    }
    return value;
}

}  // namespace

bool starts_with(std::string_view text, std::string_view start) {
    return text.substr(0, start.size()) == start;
}

bool ends_with(std::string_view text, std::string_view end) {
    return text.size() >= end.size() && text.substr(text.size() - end.size()) == end;
}

bool contains(std::string_view text, std::string_view part) {
    return text.find(part) != std::string_view::npos;
}

std::string_view before(std::string_view text, char separator) {
    return text.substr(0, text.find(separator));
}

std::string_view trim(std::string_view text) {
    while (!text.empty() && is_space(text.front())) {
        text.remove_prefix(1);
    }
    while (!text.empty() && is_space(text.back())) {
        text.remove_suffix(1);
    }
    return text;
}

std::string lowercase(std::string_view text) {
    std::string lower(text);
    for (char& symbol : lower) {
        if (symbol >= 'A' && symbol <= 'Z') {
            symbol = static_cast<char>(symbol - 'A' + 'a');
        }
    }
    return lower;
}

std::vector<std::string> split_at(std::string_view text, std::string_view separators) {
    std::vector<std::string> parts;
    std::size_t start = text.find_first_not_of(separators);
    while (start != std::string_view::npos) {
        const std::size_t end = text.find_first_of(separators, start);
        parts.emplace_back(text.substr(start, end - start));
        start = text.find_first_not_of(separators, end);
    }
    return parts;
}

bool is_visible_ascii(std::string_view text) {
    const auto is_visible = [](char symbol) { return symbol > ' ' && symbol <= '~'; };
    return std::all_of(text.begin(), text.end(), is_visible);
}

std::uint64_t parse_number(std::string_view text) {
    std::uint64_t number = 0;
    std::from_chars(text.data(), text.data() + text.size(), number);
    return number;
}

bool is_json_type(std::string_view content_type) {
    const std::string media_type = lowercase(trim(before(content_type, ';')));
    return ends_with(media_type, "/json") || ends_with(media_type, "+json");
}

std::string to_base64(std::string_view bytes) {
    std::string text;
    text.reserve(bytes.size() / 3 * 4 + 4);
    std::uint32_t bits = 0;
    int bit_count = 0;

    for (const char byte : bytes) {
        bits = bits << 8 | static_cast<std::uint8_t>(byte);
        for (bit_count += 8; bit_count >= 6; bit_count -= 6) {
            text += base64_digits[bits >> (bit_count - 6) & 63];
        }
    }

    if (bit_count > 0) {
        text += base64_digits[bits << (6 - bit_count) & 63];
    }
    text.append((4 - text.size() % 4) % 4, '=');
    return text;
}

std::string from_base64(std::string_view text) {
    std::string bytes;
    bytes.reserve(text.size() / 4 * 3);
    std::uint32_t bits = 0;
    int bit_count = 0;

    // The broker has checked the encoding.
    for (const char digit : before(text, '=')) {
        bits = bits << 6 | base64_values[static_cast<std::uint8_t>(digit)];
        bit_count += 6;
        if (bit_count >= 8) {
            bit_count -= 8;
            bytes += static_cast<char>(bits >> bit_count & 255);
        }
    }
    return bytes;
}

std::string percent_encode(std::string_view text) {
    std::string encoded;
    for (const char symbol : text) {
        if (is_unreserved(symbol)) {
            encoded += symbol;
        } else {
            encoded += '%';
            append_hex(encoded, static_cast<std::uint8_t>(symbol));
        }
    }
    return encoded;
}

std::string percent_decode(std::string_view text) {
    std::string decoded;
    while (!text.empty()) {
        std::uint8_t byte = 0;
        const bool is_escape =
            text.size() >= 3 && text.front() == '%' &&
            std::from_chars(text.data() + 1, text.data() + 3, byte, 16).ptr == text.data() + 3;

        decoded += is_escape ? static_cast<char>(byte) : text.front();
        text.remove_prefix(is_escape ? 3 : 1);
    }
    return decoded;
}

std::uint64_t random_below(std::uint64_t limit) { return random_value<std::uint64_t>() % limit; }

std::string random_uuid() {
    auto bytes = random_value<std::array<std::uint8_t, 16>>();
    bytes[6] = (bytes[6] & 0x0F) | 0x40;
    bytes[8] = (bytes[8] & 0x3F) | 0x80;

    std::string uuid;
    for (std::size_t index = 0; index < bytes.size(); ++index) {
        if (index == 4 || index == 6 || index == 8 || index == 10) {
            uuid += '-';
        }
        append_hex(uuid, bytes[index]);
    }
    return uuid;
}

std::optional<std::string> read_file(const std::string& path) {
    // Unlike a stream, this can close the file on `exec`.
    const std::unique_ptr<std::FILE, int (*)(std::FILE*)> file(std::fopen(path.c_str(), "rbe"),
                                                               std::fclose);
    if (!file) {
        return std::nullopt;
    }

    std::string content;
    std::array<char, 4096> buffer{};
    while (const std::size_t count = std::fread(buffer.data(), 1, buffer.size(), file.get())) {
        content.append(buffer.data(), count);
    }
    return content;
}

}  // namespace millrace::detail
