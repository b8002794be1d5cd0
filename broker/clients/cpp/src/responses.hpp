// What a response means.
#pragma once

#include <string>

#include "failure.hpp"
#include "http.hpp"
#include "json.hpp"

namespace millrace::detail {

/// Reads the broker's error document, for a request or for one event of it.
Failure read_problem(const JsonView& document, int status, const Response& response);

/// Gives a response the failure that it stands for, if any. Returns whether a broker wrote it.
bool interpret(const std::string& node, const Request& request, Response& response);

}  // namespace millrace::detail
