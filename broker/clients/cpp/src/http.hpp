// Single HTTP exchanges. Only http.cpp knows libcurl.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "clock.hpp"
#include "failure.hpp"
#include "settings.hpp"
#include "threads.hpp"

namespace millrace::detail {

/// By their names in lower case.
using Headers = std::map<std::string, std::string>;

struct Request {
    std::string method = "POST";
    std::string path;
    Headers headers;
    std::string body;
    /// A member that the broker's successful response always has, if one is known.
    std::string expected_member;

    /// How long the node may be silent.
    Duration timeout{0};
    /// The time that the broker may take on purpose.
    Duration wait{0};
    /// The earlier attempts that timed out, each of which doubles the time for the upload.
    int timeouts = 0;

    /// Ends the exchange at once.
    const Flag* abort = nullptr;
    /// Ends a long poll, unless it is young or its response has begun.
    const Flag* hang_up = nullptr;
    std::function<void()> on_connected;
    /// Is called before each wait for the node.
    std::function<void()> on_waiting;
};

struct Response {
    /// Empty if it is absent.
    std::string header(const std::string& name) const;

    /// Zero if there was no response.
    int status = 0;
    Headers headers;
    std::string body;
    MaybeFailure failure;
    /// The client itself ended the exchange, which says nothing about the node.
    bool was_abandoned = false;
};

/// The contents of the PEM files. An empty one is not used.
struct Pem {
    std::string ca;
    std::string cert;
    std::string key;
};

/// Why TLS cannot use these, or nothing if it can.
std::optional<std::string> find_fault(const Pem& pem);

struct Url {
    std::string text;
    std::string scheme;
    std::string path;
    bool has_credentials = false;
};

std::optional<Url> parse_url(const std::string& text);

class Connection;

/// Keeps the idle connections to each node.
class Connections {
public:
    explicit Connections(Proxy proxy);
    ~Connections();

    /// Sends a request once. It has a failure only if there is no complete response.
    Response exchange(const std::string& node, const Request& request, const Headers& headers,
                      const std::shared_ptr<const Pem>& pem);
    void close_idle();

private:
    struct Idle {
        std::unique_ptr<Connection> connection;
        Time since;
    };

    std::unique_ptr<Connection> take(const std::string& node,
                                     const std::shared_ptr<const Pem>& pem);

    Proxy proxy_;
    std::mutex mutex_;
    /// The most recently used is the last.
    std::map<std::string, std::vector<Idle>> idle_by_node_;
};

}  // namespace millrace::detail
