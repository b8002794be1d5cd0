#include "failure.hpp"

#include <utility>

namespace millrace {
namespace {

std::string describe(const Problem& problem) {
    std::string text = problem.code + ": " + problem.detail;
    if (!problem.request_id.empty()) {
        text += " (request " + problem.request_id + ")";
    }
    return text;
}

}  // namespace

Error::Error(const Problem& problem)
    : std::runtime_error(describe(problem)), problem_(std::make_shared<Problem>(problem)) {}

BatchError::BatchError(const Problem& problem, std::vector<EventResult> results)
    : Error(problem), results_(std::make_shared<std::vector<EventResult>>(std::move(results))) {}

}  // namespace millrace

namespace millrace::detail {
namespace {

const char* own_code(Kind kind) {
    switch (kind) {
        case Kind::invalid_argument: return "invalid_argument";
        case Kind::bad_address: return "bad_address";
        case Kind::certificate: return "bad_certificate";
        case Kind::auth: return "bad_token";
        case Kind::unavailable: return "unreachable";
        case Kind::outcome_unknown: return "outcome_unknown";
        case Kind::earlier_event_failed: return "earlier_event_failed";
        case Kind::handlers_stuck: return "handlers_stuck";
        case Kind::closed: return "closed";
        case Kind::bad_data: return "bad_data";
        default: return "refused";
    }
}

Kind kind_of(const Problem& problem) {
    if (problem.code == "queue_full") {
        return Kind::queue_full;
    }
    if (problem.code == "too_many_wrong_tokens") {
        return Kind::auth;
    }

    switch (problem.status) {
        case 401:
        case 403: return Kind::auth;
        case 404: return Kind::not_found;
        case 413: return Kind::too_large;
        case 429: return Kind::rate_limited;
        default: return problem.status >= 500 ? Kind::unavailable : Kind::refused;
    }
}

}  // namespace

Failure::Failure(Kind own_kind, std::string text)
    : kind(own_kind), is_transient(own_kind == Kind::unavailable) {
    code = own_code(kind);
    detail = std::move(text);
}

Failure::Failure(Problem problem) : Problem(std::move(problem)), kind(kind_of(*this)) {
    is_transient = kind != Kind::auth && (status == 408 || status == 429 || status >= 500);
    is_in_doubt = status >= 500 && status != 503 && status != 507;
}

std::string Failure::text() const { return describe(*this); }

bool Failure::is_refusal() const { return kind >= Kind::refused; }

Duration Failure::requested_pause() const {
    // A 503 speaks for one node only, and a full queue may have room at any moment.
    if (status == 503 || kind == Kind::queue_full) {
        return Duration::zero();
    }
    return retry_after;
}

Failure Failure::as_unknown() const {
    Failure unknown(Kind::outcome_unknown,
                    "the request may have taken effect; it ended with " + code + ": " + detail);
    unknown.status = status;
    unknown.request_id = request_id;
    return unknown;
}

std::exception_ptr Failure::to_exception() const {
    try {
        raise();
    } catch (const Error&) {
        return std::current_exception();
    }
}

void Failure::raise() const {
    switch (kind) {
        case Kind::invalid_argument: throw InvalidArgument(*this);
        case Kind::bad_address: throw BadAddress(*this);
        case Kind::certificate: throw CertificateError(*this);
        case Kind::auth: throw AuthError(*this);
        case Kind::unavailable: throw Unavailable(*this);
        case Kind::outcome_unknown: throw OutcomeUnknown(*this);
        case Kind::earlier_event_failed: throw EarlierEventFailed(*this);
        case Kind::handlers_stuck: throw HandlersStuck(*this);
        case Kind::closed: throw Closed(*this);
        case Kind::bad_data: throw BadData(*this);
        case Kind::not_found: throw NotFound(*this);
        case Kind::too_large: throw TooLarge(*this);
        case Kind::queue_full: throw QueueFull(*this);
        case Kind::rate_limited: throw RateLimited(*this);
        case Kind::lease_lost: throw LeaseLost(*this);
        case Kind::refused: break;
    }
    throw Refused(*this);
}

Failure closed_failure() { return {Kind::closed, "the client is closed"}; }

void throw_invalid(std::string text) { Failure(Kind::invalid_argument, std::move(text)).raise(); }

void throw_bad_data(std::string text) { Failure(Kind::bad_data, std::move(text)).raise(); }

}  // namespace millrace::detail
