#include "transport.hpp"

#include "encoding.hpp"
#include "json.hpp"
#include "responses.hpp"

namespace millrace::detail {
namespace {

constexpr Duration feature_pause = 5min;
constexpr Duration certificate_age_max = 1s;

Response without_request(Failure failure) {
    Response response;
    response.failure = std::move(failure);
    return response;
}

Failure missing_token(std::string text) {
    Failure failure(Kind::auth, std::move(text));
    failure.is_transient = true;
    return failure;
}

/// Leaves the token empty if the client has none.
MaybeFailure fetch_token(const Settings& settings, std::string& token) {
    if (settings.token_function) {
        try {
            token = settings.token_function();
        } catch (...) {
            // The exception's text could contain the token.
            return missing_token("the token function has thrown an exception");
        }
    } else if (!settings.token_file.empty()) {
        const std::optional<std::string> content = read_file(settings.token_file);
        if (!content) {
            return missing_token("cannot read MILLRACE_TOKEN_FILE " + settings.token_file);
        }
        token = *content;
    } else if (settings.token.empty()) {
        return std::nullopt;
    } else {
        token = settings.token;
    }

    token = std::string(trim(token));
    // A file that is rewritten in place is empty for a moment.
    if (token.empty()) {
        return missing_token("the token is empty; check its file or function");
    }
    if (!is_visible_ascii(token)) {
        return Failure(Kind::auth, "a token must consist of visible ASCII characters");
    }
    return std::nullopt;
}

}  // namespace

Transport::Transport(const ClientOptions& options)
    : settings_(options),
      log_(settings_.log),
      certificates_(settings_, log_),
      connections_(settings_.proxy),
      nodes_(settings_.urls.size(), settings_.follow_leader) {}

Request Transport::new_request(std::string path) const {
    Request request;
    request.path = std::move(path);
    request.timeout = settings_.request_timeout;
    request.abort = &closed_;
    return request;
}

Retries Transport::new_retries(Duration wait) const {
    return {Clock::now() + settings_.timeout + bounded(wait), closed_};
}

Response Transport::attempt(const Request& request) {
    if (closed_.is_set() || request.abort->is_set()) {
        return without_request(closed_failure());
    }

    const Credentials used = credentials(certificate_age_max);
    if (used.failure) {
        return without_request(*used.failure);
    }

    Response response = send(request, used);
    const bool is_tls_failure = response.failure && response.failure->kind == Kind::certificate;
    if (response.status != 401 && !is_tls_failure) {
        return response;
    }

    // The credentials may have been renewed while the request was on its way.
    const Credentials renewed = credentials(0ms);
    if (renewed.failure) {
        return without_request(*renewed.failure);
    }
    if (renewed.token != used.token || renewed.pem != used.pem) {
        return send(request, renewed);
    }
    return response;
}

bool Transport::supports(const std::string& feature) {
    const std::lock_guard lock(mutex_);
    return Clock::now() >= unsupported_until_[feature];
}

bool Transport::drop_if_unsupported(const std::string& feature, const Failure& failure) {
    const std::string& code = failure.code;
    if (code != "unknown_field" && code != "unknown_parameter" && code != "not_found" &&
        code != "upgrade_first") {
        return false;
    }

    const std::lock_guard lock(mutex_);
    unsupported_until_[feature] = Clock::now() + feature_pause;
    return true;
}

void Transport::close() {
    closed_.set();
    connections_.close_idle();
}

Transport::Credentials Transport::credentials(Duration max_age) {
    Credentials credentials;
    credentials.pem = certificates_.current(max_age);
    credentials.failure = fetch_token(settings_, credentials.token);

    if (credentials.failure) {
        log_.warn("there is no usable token: " + credentials.failure->text());
    }
    return credentials;
}

Headers Transport::headers(const Request& request, const Credentials& credentials) const {
    Headers headers = request.headers;
    headers.emplace("user-agent", "millrace-cpp/" MILLRACE_VERSION);
    if (!request.body.empty()) {
        headers.emplace("content-type", "application/json");
    }
    if (!settings_.account.empty()) {
        headers.emplace("millrace-account", settings_.account);
    }
    if (!credentials.token.empty()) {
        headers["authorization"] = "Bearer " + credentials.token;
    }
    return headers;
}

Response Transport::send(const Request& request, const Credentials& credentials) {
    std::vector<bool> was_tried(settings_.urls.size());
    std::size_t node = nodes_.choose(request.path);

    while (true) {
        Response response = send_to(node, request, credentials);
        if (!response.failure || response.failure->is_transient || response.status != 0) {
            return response;
        }

        // One node with a bad certificate or port is no reason to give up on the others.
        was_tried[node] = true;
        const auto untried = std::find(was_tried.begin(), was_tried.end(), false);
        if (untried == was_tried.end()) {
            return response;
        }
        node = untried - was_tried.begin();
    }
}

Response Transport::send_to(std::size_t node, const Request& request,
                            const Credentials& credentials) {
    const std::string& url = settings_.urls[node];
    Response response =
        connections_.exchange(url, request, headers(request, credentials), credentials.pem);
    if (!response.failure && interpret(url, request, response)) {
        has_met_broker_ = true;
    }

    if (!response.failure) {
        const std::string leader = response.header("millrace-leader");
        for (const std::size_t unknown : nodes_.note_leader(node, request.path, leader)) {
            look_up(unknown, credentials);
        }
        return response;
    }
    if (response.was_abandoned) {
        return response;
    }

    Failure& failure = *response.failure;
    const bool is_foreign = failure.kind == Kind::bad_address;
    if (is_foreign && has_met_broker_) {
        // The address was right, so this is a proxy that stands in for an absent broker.
        failure.kind = Kind::unavailable;
        failure.code = "unreachable";
        failure.is_transient = true;
    } else if (is_foreign) {
        failure.is_in_doubt = false;
    }

    if (is_foreign || response.status == 0 || response.status >= 500) {
        nodes_.note_failure(node);
    }
    // A final refusal goes to the caller at once, and some are expected.
    if (failure.is_transient || !failure.is_refusal()) {
        const std::string route(before(request.path, '?'));
        log_.throttled(LogLevel::warning, url + failure.code,
                       request.method + " " + url + route + " failed: " + failure.text());
    }
    return response;
}

void Transport::look_up(std::size_t node, const Credentials& credentials) {
    const auto ask = [this, node, credentials] {
        Request request = new_request("/v1/me");
        request.method = "GET";
        const Response response = connections_.exchange(
            settings_.urls[node], request, headers(request, credentials), credentials.pem);

        if (response.status == 200) {
            nodes_.identify(node, std::string(JsonView(response.body)["node"].raw()));
        }
    };

    try {
        lookups_.start(ask);
    } catch (const std::system_error&) {
        // The caller's request has succeeded, and any node can forward the next ones.
    }
}

}  // namespace millrace::detail
