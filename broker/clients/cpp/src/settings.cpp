#include "settings.hpp"

#include <cstdlib>

#include "encoding.hpp"
#include "failure.hpp"
#include "http.hpp"

namespace millrace::detail {
namespace {

std::string variable(const std::string& name) {
    // NOLINTNEXTLINE(concurrency-mt-unsafe): only a concurrent setenv is unsafe.
    const char* value = std::getenv(name.c_str());
    return std::string(trim(value == nullptr ? "" : value));
}

std::string variable_in_either_case(const std::string& name) {
    const std::string value = variable(name);
    return value.empty() ? variable(lowercase(name)) : value;
}

void default_to_variable(std::string& option, const std::string& name) {
    if (option.empty()) {
        option = variable(name);
    }
}

/// The texts never quote a URL, which could contain a secret.
[[noreturn]] void throw_bad_address(const std::string& text) {
    Failure(Kind::bad_address, text).raise();
}

std::string checked_url(const std::string& text) {
    const std::optional<Url> url = parse_url(std::string(trim(text)));
    if (!url || (url->scheme != "http" && url->scheme != "https")) {
        throw_bad_address("give each node as http://HOST:PORT or https://HOST:PORT");
    }
    if (url->has_credentials || contains(text, "?") || contains(text, "#")) {
        throw_bad_address("a URL cannot have credentials, ? or #; use the option `token`");
    }
    return url->text.substr(0, url->text.find_last_not_of('/') + 1);
}

void check_urls(std::vector<std::string>& urls) {
    if (urls.empty()) {
        throw_bad_address("give the URL of at least one node");
    }

    for (std::string& url : urls) {
        url = checked_url(url);
        if (before(url, ':') != before(urls.front(), ':')) {
            throw_bad_address("the URLs mix http and https; use one scheme");
        }
    }
}

/// Writes a list of exceptions as libcurl reads it, which knows `*` only by itself.
std::string normalize_exceptions(const std::string& list) {
    std::string normalized;
    for (const std::string& exception : split_at(list, ", \t[]")) {
        const std::size_t start = exception.find_first_not_of("*.");
        if (exception == "*") {
            return exception;
        }
        if (start != std::string::npos) {
            normalized += exception.substr(start) + ",";
        }
    }
    return normalized;
}

Proxy proxy_from_environment(bool uses_tls) {
    std::string name = "MILLRACE_PROXY";
    std::string address = variable(name);
    std::string exceptions = variable("MILLRACE_NO_PROXY");

    if (address == "env") {
        name = uses_tls ? "HTTPS_PROXY" : "HTTP_PROXY";
        if (variable_in_either_case(name).empty()) {
            name = "ALL_PROXY";
        }
        address = variable_in_either_case(name);
        exceptions += "," + variable_in_either_case("NO_PROXY");
    }
    if (address.empty()) {
        return {};
    }

    if (!contains(address, "://")) {
        address = "http://" + address;
    }
    const std::optional<Url> url = parse_url(address);
    const bool has_suffix = contains(address, "?") || contains(address, "#");
    if (!url || url->scheme != "http" || url->path != "/" || has_suffix) {
        throw_bad_address(name + " must be http://HOST:PORT or http://USER:PASSWORD@HOST:PORT, "
                                 "with special characters percent-encoded");
    }
    return {address, normalize_exceptions(exceptions)};
}

}  // namespace

Settings::Settings(const ClientOptions& options) : ClientOptions(options) {
    if (timeout <= 0ms || request_timeout <= 0ms) {
        throw_invalid("timeout and request_timeout must be positive");
    }
    timeout = bounded(timeout);
    request_timeout = std::min(request_timeout, timeout / 3);

    default_to_variable(ca_file, "MILLRACE_CA");
    default_to_variable(cert_file, "MILLRACE_CERT");
    default_to_variable(account, "MILLRACE_ACCOUNT");
    if (!is_visible_ascii(account)) {
        throw_invalid("an account must consist of visible ASCII characters");
    }

    if (token.empty() && !token_function) {
        token_file = variable("MILLRACE_TOKEN_FILE");
        token = variable("MILLRACE_TOKEN");
    }

    check_urls(urls);
    proxy = proxy_from_environment(uses_tls());
}

bool Settings::uses_tls() const { return starts_with(urls.front(), "https:"); }

}  // namespace millrace::detail

std::vector<std::string> millrace::default_urls() {
    const std::string servers = detail::variable("MILLRACE_SERVER");
    return detail::split_at(servers.empty() ? "http://127.0.0.1:7440" : servers, ",");
}
