// Errors as values, which the library inspects before it throws them.
#pragma once

#include <exception>
#include <optional>
#include <string>

#include "clock.hpp"
#include "millrace/error.hpp"

namespace millrace::detail {

/// One for each class of error.
enum class Kind {
    invalid_argument,
    bad_address,
    certificate,
    auth,
    unavailable,
    outcome_unknown,
    earlier_event_failed,
    handlers_stuck,
    closed,
    bad_data,
    refused,
    not_found,
    too_large,
    queue_full,
    rate_limited,
    lease_lost,
};

struct Failure : Problem {
    /// Has the library's own code for this kind.
    Failure(Kind own_kind, std::string text);
    /// An error of the broker, whose kind follows from its status and code.
    explicit Failure(Problem problem);

    std::string text() const;
    /// Whether the broker has understood the request, and said no.
    bool is_refusal() const;
    /// The pause that the broker has asked for, if that is worth obeying.
    Duration requested_pause() const;
    /// The final error of a request that ended like this after an attempt in doubt.
    Failure as_unknown() const;

    std::exception_ptr to_exception() const;
    [[noreturn]] void raise() const;

    Kind kind;
    /// Another attempt may succeed.
    bool is_transient = false;
    /// This attempt may have had an effect.
    bool is_in_doubt = false;
    bool is_timeout = false;
};

using MaybeFailure = std::optional<Failure>;

Failure closed_failure();

}  // namespace millrace::detail
