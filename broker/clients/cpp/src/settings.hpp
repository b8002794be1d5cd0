// A client's options, completed from the environment and checked.
#pragma once

#include <string>

#include "millrace/client.hpp"

namespace millrace::detail {

struct Proxy {
    /// Empty for none.
    std::string url;
    /// Hosts, domains and networks, with commas.
    std::string exceptions;
};

struct Settings : ClientOptions {
    explicit Settings(const ClientOptions& options);

    bool uses_tls() const;

    /// Empty if the token has another source.
    std::string token_file;
    Proxy proxy;
};

}  // namespace millrace::detail
