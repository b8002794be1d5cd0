#include "responses.hpp"

#include "encoding.hpp"

namespace millrace::detail {
namespace {

std::string detail_with_pointer(const JsonView& document) {
    const std::string pointer = document["pointer"].string();
    return document["detail"].string() + (pointer.empty() ? "" : " (at " + pointer + ")");
}

Problem problem_of(const Response& response, int status) {
    constexpr std::uint64_t seconds_max = std::chrono::duration_cast<Seconds>(forever).count();
    const std::uint64_t retry_after = parse_number(response.header("retry-after"));

    Problem problem;
    problem.status = status;
    problem.request_id = response.header("x-request-id");
    problem.retry_after = Seconds(std::min(retry_after, seconds_max));
    return problem;
}

/// The failure of a response that has no error document.
Failure by_status(const Response& response, std::string detail) {
    Problem problem = problem_of(response, response.status);
    problem.code = "http_" + std::to_string(response.status);
    problem.detail = std::move(detail);
    return Failure(std::move(problem));
}

/// The failure of a response that something other than a broker wrote.
Failure foreign(const std::string& node, const Response& response) {
    const int status = response.status;
    if (status >= 500 || status == 401 || status == 403 || status == 408 || status == 413 ||
        status == 429) {
        Failure failure = by_status(response, "a proxy at " + node + " failed");
        // Only the broker's own 503 promises that nothing has happened.
        failure.is_in_doubt = status >= 500;
        return failure;
    }

    Failure failure(Kind::bad_address, node + " answers " + std::to_string(status) +
                                           ", and not as a Millrace broker; check the URL");
    if (status == 407) {
        failure.detail = "the proxy for " + node + " answers 407; check MILLRACE_PROXY's password";
    }
    failure.status = status;
    failure.is_in_doubt = status < 300;
    return failure;
}

}  // namespace

Failure read_problem(const JsonView& document, int status, const Response& response) {
    Problem problem = problem_of(response, status);
    problem.code = document["code"].string();
    problem.pointer = document["pointer"].string();
    problem.detail = detail_with_pointer(document);

    // The first of the list is the document itself.
    const std::vector<JsonView> problems = document["errors"].elements();
    for (std::size_t index = 1; index < problems.size(); ++index) {
        problem.detail += "; " + detail_with_pointer(problems[index]);
    }
    return Failure(std::move(problem));
}

bool interpret(const std::string& node, const Request& request, Response& response) {
    const JsonView body(response.body);
    const bool has_request_id = !response.header("x-request-id").empty();
    const bool is_success = response.status < 300 || response.status == 304;

    if (is_success && request.expected_member.empty()) {
        if (has_request_id || response.body.empty() || body.is_object() || body.is_array()) {
            return has_request_id;
        }
    } else if (is_success && body[request.expected_member].exists()) {
        return true;
    }

    if (response.status >= 400 && body["code"].is_string()) {
        response.failure = read_problem(body, response.status, response);
        return true;
    }
    if (response.status >= 400 && request.method == "HEAD") {
        response.failure = by_status(response, "a response to HEAD has no details; use GET");
        return false;
    }

    response.failure = foreign(node, response);
    return false;
}

}  // namespace millrace::detail
