// The exceptions that the library throws.
#pragma once

#include <chrono>
#include <exception>
#include <memory>
#include <stdexcept>
#include <string>
#include <vector>

#include "millrace/event.hpp"

namespace millrace {

/// What is known about an error.
struct Problem {
    /// The broker's error code, or one of the library's.
    std::string code;
    std::string detail;
    /// The field, header or parameter that the broker refused, if any.
    std::string pointer;
    /// Zero if there was no response.
    int status = 0;
    std::string request_id;
    /// How long the broker asked to wait.
    std::chrono::seconds retry_after{0};
    /// With `LeaseLost`, the receipts that had no lease.
    std::vector<std::string> receipts;
};

/// The base of all errors of this library.
class Error : public std::runtime_error {
public:
    explicit Error(const Problem& problem);

    const Problem& problem() const noexcept { return *problem_; }
    const std::string& code() const noexcept { return problem_->code; }

private:
    std::shared_ptr<const Problem> problem_;
};

/// An option or an event cannot be used. Nothing was sent.
struct InvalidArgument : Error { using Error::Error; };
/// A URL is invalid, or what answers there is not a broker.
struct BadAddress : Error { using Error::Error; };
/// A certificate cannot be loaded, or is not trusted.
struct CertificateError : Error { using Error::Error; };
/// The token is missing or invalid, or lacks a permission.
struct AuthError : Error { using Error::Error; };
/// No node served the request in time. It had no effect.
struct Unavailable : Error { using Error::Error; };
/// The request may have taken effect. Repeating it in a new call can make a duplicate.
struct OutcomeUnknown : Error { using Error::Error; };
/// The event would have overtaken a failed one with its key in the same batch.
struct EarlierEventFailed : Error { using Error::Error; };
/// Handlers that ignore their cancellation occupy the whole worker.
struct HandlersStuck : Error { using Error::Error; };
/// The client is closed.
struct Closed : Error { using Error::Error; };
/// `Data::parse` found no JSON.
struct BadData : Error { using Error::Error; };

/// The broker refused the request or event.
struct Refused : Error { using Error::Error; };
/// The topic, queue or other resource does not exist.
struct NotFound : Refused { using Refused::Refused; };
/// The event or request is too large.
struct TooLarge : Refused { using Refused::Refused; };
/// A queue stayed full until the client's timeout.
struct QueueFull : Refused { using Refused::Refused; };
/// A rate limit or quota lasts longer than the client's timeout.
struct RateLimited : Refused { using Refused::Refused; };
/// The leases of `Problem::receipts` had ended. The other messages were settled.
struct LeaseLost : Refused { using Refused::Refused; };

/// What became of one event of a batch.
struct EventResult {
    /// Only its `id` is set if there is an error.
    Accepted accepted;
    /// Null if the event is stored.
    std::exception_ptr error;
};

/// Some or all events of a batch have failed. Its text names the first error.
class BatchError : public Error {
public:
    BatchError(const Problem& problem, std::vector<EventResult> results);

    /// One for each event, in their order.
    const std::vector<EventResult>& results() const noexcept { return *results_; }

private:
    std::shared_ptr<const std::vector<EventResult>> results_;
};

}  // namespace millrace
