#include "request.hpp"

#include <initializer_list>

#include "encoding.hpp"

namespace millrace::detail {
namespace {

constexpr std::size_t path_bytes_max = 65000;

bool is_one_of(std::string_view text, std::initializer_list<std::string_view> choices) {
    return std::find(choices.begin(), choices.end(), text) != choices.end();
}

Headers checked_headers(const RequestOptions& options) {
    constexpr std::string_view name_symbols = "abcdefghijklmnopqrstuvwxyz0123456789-_.";
    const auto is_control = [](unsigned char symbol) {
        return (symbol < ' ' && symbol != '\t') || symbol == 127;
    };

    Headers headers;
    for (const auto& [given_name, value] : options.headers) {
        const std::string name = lowercase(given_name);
        if (name.empty() || name.find_first_not_of(name_symbols) != std::string::npos ||
            std::any_of(value.begin(), value.end(), is_control)) {
            throw_invalid("the header " + given_name + " is malformed");
        }
        if (is_one_of(name, {"accept-encoding", "connection", "content-length", "expect", "host",
                             "transfer-encoding", "upgrade"})) {
            throw_invalid("the library sets the headers for framing and encoding itself");
        }
        headers[name] = value;
    }
    return headers;
}

void check_path(const std::string& path) {
    if (path.size() > path_bytes_max) {
        throw_invalid("the path and query may have at most 65000 bytes");
    }
    if (!starts_with(path, "/") || starts_with(path, "//") || !is_visible_ascii(path) ||
        contains(path, "#") || contains(path, "\\")) {
        throw_invalid("the path must start with one / and be percent-encoded, as in /v1/queues");
    }
}

bool has_action(const std::string& path) {
    const std::string query = path.substr(before(path, '?').size());
    const std::vector<std::string> parameters = split_at(query, "?&");
    return std::any_of(parameters.begin(), parameters.end(), [](const std::string& parameter) {
        return percent_decode(before(parameter, '=')) == "Action";
    });
}

/// Refuses what would not be one unchanged request with one response.
void check_route(const Request& request) {
    const std::string route = percent_decode(before(request.path, '?'));
    const std::vector<std::string> segments = split_at(route, "/");
    for (const std::string& segment : segments) {
        if (segment == "." || segment == "..") {
            throw_invalid("a path cannot have the segment . or ..");
        }
    }

    const auto accept = request.headers.find("accept");
    const bool accepts_stream = accept != request.headers.end() &&
                                contains(lowercase(accept->second), "text/event-stream");
    const bool is_stream =
        starts_with(route, "/v1/queues/") && segments.size() == 4 && segments[3] == "stream";
    if (accepts_stream || is_stream) {
        throw_invalid("a stream has no end; use receive or a worker, or poll the route");
    }

    if (request.method != "POST" && !starts_with(route, "/v1/") && has_action(request.path)) {
        throw_invalid("an Action of the AWS or CMQ API may have an effect; use POST");
    }
}

Data body_of(Response response) {
    const std::string content_type = response.header("content-type");
    if (response.body.empty()) {
        return {};
    }
    if (is_json_type(content_type)) {
        return Data::encoded_json(std::move(response.body));
    }
    if (starts_with(content_type, "text/")) {
        return Data::text(std::move(response.body));
    }
    return Data::bytes(std::move(response.body));
}

}  // namespace

Data call_route(Transport& transport, const std::string& method, const std::string& path,
                const Data& body, const RequestOptions& options) {
    const bool is_read = is_one_of(method, {"GET", "HEAD", "OPTIONS"});
    if (!is_read && !is_one_of(method, {"POST", "PUT", "PATCH", "DELETE"})) {
        throw_invalid("the method must be GET, HEAD, OPTIONS, POST, PUT, PATCH or DELETE");
    }
    check_path(path);

    Request request = transport.new_request(path);
    request.method = method;
    request.headers = checked_headers(options);
    request.body = body.content();
    request.wait = bounded(options.wait);
    check_route(request);

    if (method == "POST") {
        request.headers.emplace("idempotency-key", random_uuid());
    }
    if (body.form() == Data::Form::text) {
        request.headers.emplace("content-type", "text/plain; charset=utf-8");
    } else if (body.form() == Data::Form::bytes) {
        request.headers.emplace("content-type", "application/octet-stream");
    }

    const bool may_repeat = options.idempotent || !is_one_of(method, {"POST", "PATCH"});
    Retries retries = transport.new_retries(request.wait);
    while (true) {
        Response response = transport.attempt(request);
        if (!response.failure) {
            return body_of(std::move(response));
        }
        if (response.failure->is_in_doubt && !may_repeat) {
            response.failure->as_unknown().raise();
        }

        if (const MaybeFailure last = retries.wait_after(*response.failure)) {
            (is_read ? *last : retries.final_error(*last)).raise();
        }
        request.timeouts = retries.timeouts();
    }
}

}  // namespace millrace::detail
