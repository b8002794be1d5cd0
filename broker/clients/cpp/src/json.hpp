// Reads and writes the broker's JSON without converting an event's data, which would cost the
// digits of its numbers.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace millrace::detail {

/// A piece of JSON text. What is absent, malformed or of another type reads as empty.
class JsonView {
public:
    using Member = std::pair<std::string_view, JsonView>;

    JsonView() = default;
    explicit JsonView(std::string_view text);

    std::string_view raw() const { return text_; }
    bool exists() const { return !text_.empty() && text_ != "null"; }
    bool is_object() const { return starts_with('{'); }
    bool is_array() const { return starts_with('['); }
    bool is_string() const { return starts_with('"'); }

    /// The names are not unescaped, which those of the broker never need.
    std::vector<Member> members() const;
    JsonView operator[](std::string_view name) const;
    std::vector<JsonView> elements() const;
    std::string string() const;
    std::uint64_t number() const;

private:
    bool starts_with(char first) const { return text_.size() > 1 && text_.front() == first; }

    std::string_view text_;
};

/// Writes an object, member by member.
class JsonWriter {
public:
    JsonWriter& raw(std::string_view name, std::string_view json);
    JsonWriter& string(std::string_view name, std::string_view text);
    JsonWriter& number(std::string_view name, std::int64_t number);
    JsonWriter& strings(std::string_view name, const std::vector<std::string>& texts);
    std::string finish() { return std::move(text_) + '}'; }

private:
    std::string text_ = "{";
};

/// Throws `InvalidArgument` unless the text is UTF-8.
std::string quote(std::string_view text);

/// Replaces the bytes that are not UTF-8.
std::string repair_utf8(const std::string& text);

/// Whether the text is exactly one value, and so safe to put inside other JSON.
bool is_valid_json(std::string_view text);

}  // namespace millrace::detail
