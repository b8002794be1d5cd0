// Small conversions of text and bytes.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace millrace::detail {

bool starts_with(std::string_view text, std::string_view start);
bool ends_with(std::string_view text, std::string_view end);
bool contains(std::string_view text, std::string_view part);
/// The text before the first separator, or all of it.
std::string_view before(std::string_view text, char separator);
std::string_view trim(std::string_view text);
std::string lowercase(std::string_view text);
/// The parts between any of the separators, without the empty ones.
std::vector<std::string> split_at(std::string_view text, std::string_view separators);
bool is_visible_ascii(std::string_view text);
/// Zero unless the text starts with a number that fits.
std::uint64_t parse_number(std::string_view text);
bool is_json_type(std::string_view content_type);

std::string to_base64(std::string_view bytes);
std::string from_base64(std::string_view text);
std::string percent_encode(std::string_view text);
std::string percent_decode(std::string_view text);

/// From 0 to `limit - 1`.
std::uint64_t random_below(std::uint64_t limit);
std::string random_uuid();

std::optional<std::string> read_file(const std::string& path);

}  // namespace millrace::detail
