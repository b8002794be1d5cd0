// Calls the application's handler, and turns what it throws into a verdict.
#pragma once

#include <exception>
#include <vector>

#include "context.hpp"
#include "millrace/client.hpp"

namespace millrace::detail {

struct Outcome {
    Verdict verdict;
    /// Null for a return, a `Retry` and a `Reject`.
    std::exception_ptr error;
    /// Empty unless a `Reject` names its message.
    std::string named_receipt{};
};

Outcome call_handler(const WorkerContext& context, const BatchHandler& handler,
                     const std::vector<Message>& messages);

/// Gives an error to the hook for each message that it fails, or else to the log.
void report_error(const WorkerContext& context, const Outcome& outcome,
                  const std::vector<const Message*>& failed_messages);

/// Whether this thread runs the handlers of a worker of this client.
bool is_handler_of(const Transport& transport);

}  // namespace millrace::detail
