#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <mutex>
#include <string>

#include "certificates.hpp"
#include "http.hpp"
#include "log.hpp"
#include "nodes.hpp"
#include "retries.hpp"
#include "settings.hpp"
#include "threads.hpp"

namespace millrace::detail {

/// Chooses the node, adds the credentials, and remembers what an older broker lacks.
class Transport {
public:
    explicit Transport(const ClientOptions& options);
    ~Transport() { close(); }

    const Settings& settings() const { return settings_; }
    Log& log() { return log_; }

    /// A request with the client's timeout, which `close` ends.
    Request new_request(std::string path) const;
    /// The retries of a call that begins now.
    Retries new_retries(Duration wait = 0ms) const;
    Response attempt(const Request& request);

    bool supports(const std::string& feature);
    /// If this is how an older broker refuses a feature, leaves that out for a while.
    bool drop_if_unsupported(const std::string& feature, const Failure& failure);

    void close();
    const Flag& closed() const { return closed_; }

private:
    struct Credentials {
        std::string token;
        std::shared_ptr<const Pem> pem;
        MaybeFailure failure;
    };

    Credentials credentials(Duration max_age);
    Headers headers(const Request& request, const Credentials& credentials) const;
    Response send(const Request& request, const Credentials& credentials);
    Response send_to(std::size_t node, const Request& request, const Credentials& credentials);
    void look_up(std::size_t node, const Credentials& credentials);

    const Settings settings_;
    Log log_;
    Certificates certificates_;
    Connections connections_;
    Nodes nodes_;
    Flag closed_;
    std::atomic<bool> has_met_broker_{false};

    std::mutex mutex_;
    std::map<std::string, Time> unsupported_until_;
    // Last, so that the lookups end before what they use.
    Threads lookups_;
};

}  // namespace millrace::detail
