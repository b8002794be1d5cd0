#include "json.hpp"

#include <algorithm>

#include <nlohmann/json.hpp>

#include "encoding.hpp"
#include "millrace/conversion.hpp"

namespace millrace::detail {
namespace {

/// The position of the quote that ends the string which begins at `start`.
std::size_t end_of_string(std::string_view text, std::size_t start) {
    std::size_t position = start + 1;
    while (position < text.size() && text[position] != '"') {
        position += text[position] == '\\' ? 2 : 1;
    }
    return position;
}

/// Calls `visit` with each element of an array, or with the names and values of an object in turn,
/// until that returns false.
template <typename Visit>
void split(std::string_view text, Visit visit) {
    std::size_t start = 1;
    int depth = 0;

    for (std::size_t position = 1; position < text.size(); ++position) {
        const char symbol = text[position];
        const bool closes = symbol == '}' || symbol == ']';
        if (symbol == '"') {
            position = end_of_string(text, position);
        } else if (symbol == '{' || symbol == '[') {
            ++depth;
        } else if (closes && depth > 0) {
            --depth;
        } else if (depth == 0 && (closes || symbol == ',' || symbol == ':')) {
            const JsonView part(text.substr(start, position - start));
            if (part.raw().empty() || !visit(part) || closes) {
                return;
            }
            start = position + 1;
        }
    }
}

/// Calls `visit` with each name and value of an object, until that returns false.
template <typename Visit>
void split_object(const JsonView& object, Visit visit) {
    if (!object.is_object()) {
        return;
    }

    JsonView name;
    split(object.raw(), [&](const JsonView& part) {
        if (!name.is_string()) {
            name = part;
            return name.is_string();
        }
        const std::string_view quoted = std::exchange(name, {}).raw();
        return visit(quoted.substr(1, quoted.size() - 2), part);
    });
}

bool needs_no_escape(char symbol) {
    return symbol >= ' ' && symbol <= '~' && symbol != '"' && symbol != '\\';
}

}  // namespace

JsonView::JsonView(std::string_view text) : text_(trim(text)) {}

std::vector<JsonView::Member> JsonView::members() const {
    std::vector<Member> members;
    split_object(*this, [&](std::string_view name, const JsonView& value) {
        members.emplace_back(name, value);
        return true;
    });
    return members;
}

JsonView JsonView::operator[](std::string_view name) const {
    JsonView wanted;
    split_object(*this, [&](std::string_view candidate, const JsonView& value) {
        if (candidate == name) {
            wanted = value;
        }
        return candidate != name;
    });
    return wanted;
}

std::vector<JsonView> JsonView::elements() const {
    std::vector<JsonView> elements;
    if (is_array()) {
        split(text_, [&](const JsonView& element) {
            elements.push_back(element);
            return true;
        });
    }
    return elements;
}

std::string JsonView::string() const {
    if (!is_string()) {
        return {};
    }

    if (text_.find('\\') != std::string_view::npos) {
        nlohmann::json value = nlohmann::json::parse(text_, nullptr, false);
        if (value.is_string()) {
            return std::move(value.get_ref<std::string&>());
        }
    }
    return std::string(text_.substr(1, text_.size() - 2));
}

std::uint64_t JsonView::number() const { return parse_number(text_); }

JsonWriter& JsonWriter::raw(std::string_view name, std::string_view json) {
    if (text_.size() > 1) {
        text_ += ',';
    }
    text_.append(quote(name)).append(":").append(json);
    return *this;
}

JsonWriter& JsonWriter::string(std::string_view name, std::string_view text) {
    return raw(name, quote(text));
}

JsonWriter& JsonWriter::number(std::string_view name, std::int64_t number) {
    return raw(name, std::to_string(number));
}

JsonWriter& JsonWriter::strings(std::string_view name, const std::vector<std::string>& texts) {
    raw(name, "[");
    const char* separator = "";
    for (const std::string& text : texts) {
        text_.append(std::exchange(separator, ",")).append(quote(text));
    }
    text_ += ']';
    return *this;
}

std::string quote(std::string_view text) {
    if (std::all_of(text.begin(), text.end(), needs_no_escape)) {
        return '"' + std::string(text) + '"';
    }
    return encode(nlohmann::json(std::string(text)));
}

std::string repair_utf8(const std::string& text) {
    const auto replace = nlohmann::json::error_handler_t::replace;
    const std::string quoted = nlohmann::json(text).dump(-1, ' ', false, replace);
    return JsonView(quoted).string();
}

bool is_valid_json(std::string_view text) {
    // The parser skips a byte order mark, and takes a zero byte for the end.
    const bool has_mark = !text.empty() && text.front() == '\xEF';
    const bool has_zero = text.find('\0') != std::string_view::npos;
    return !has_mark && !has_zero && nlohmann::json::accept(text);
}

}  // namespace millrace::detail
