#pragma once

#include <string>

#include "millrace/client.hpp"
#include "transport.hpp"

namespace millrace::detail {

/// Does the work of `Client::request`.
Data call_route(Transport& transport, const std::string& method, const std::string& path,
                const Data& body, const RequestOptions& options);

}  // namespace millrace::detail
