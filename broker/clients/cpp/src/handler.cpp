#include "handler.hpp"

namespace millrace::detail {
namespace {

// The broker refuses a longer delay.
constexpr Seconds delay_max{3'162'240'000};

thread_local const Transport* transport_of_handler = nullptr;

std::exception_ptr nested_in(const std::exception_ptr& error) {
    try {
        std::rethrow_exception(error);
    } catch (const std::nested_exception& wrapper) {
        return wrapper.nested_ptr();
    } catch (...) {
        return nullptr;
    }
}

/// The outcome of this exception alone, without those nested in it.
Outcome outcome_of_one(const std::exception_ptr& error) {
    try {
        std::rethrow_exception(error);
    } catch (const Retry& retry) {
        std::optional<Seconds> delay = retry.delay();
        if (delay) {
            delay = std::clamp(*delay, 0s, delay_max);
        }
        return {{Verb::nack, retry.what(), delay}, nullptr};
    } catch (const Reject& reject) {
        return {{Verb::reject, reject.what()}, nullptr, reject.receipt()};
    } catch (const std::exception& exception) {
        return {{Verb::nack, exception.what()}, error};
    } catch (...) {
        return {{Verb::nack, "an exception that is not a std::exception"}, error};
    }
}

/// The outermost `Retry` or `Reject` decides. Without one, the reason has the texts of all causes.
Outcome outcome_of(const std::exception_ptr& error) {
    std::string reason;
    for (std::exception_ptr cause = error; cause; cause = nested_in(cause)) {
        Outcome outcome = outcome_of_one(cause);
        if (!outcome.error) {
            return outcome;
        }
        reason += (reason.empty() ? "" : ": ") + outcome.verdict.reason;
    }
    return {{Verb::nack, reason}, error};
}

void log_error(const WorkerContext& context, const std::string& subject, const std::string& cause) {
    context.transport.log().throttled(LogLevel::error, context.path + cause,
                                      context.path + ": " + subject + ": " + cause);
}

}  // namespace

Outcome call_handler(const WorkerContext& context, const BatchHandler& handler,
                     const std::vector<Message>& messages) {
    transport_of_handler = &context.transport;
    try {
        handler(messages);
        return {};
    } catch (...) {
        return outcome_of(std::current_exception());
    }
}

void report_error(const WorkerContext& context, const Outcome& outcome,
                  const std::vector<const Message*>& failed_messages) {
    if (failed_messages.empty()) {
        log_error(context, "the handler failed after its own verdict", outcome.verdict.reason);
        return;
    }
    if (!context.options.on_error) {
        const std::string& id = failed_messages.front()->id;
        log_error(context, "the handler failed for event " + id, outcome.verdict.reason);
        return;
    }

    for (const Message* message : failed_messages) {
        try {
            context.options.on_error(*message, outcome.error);
        } catch (...) {
            const std::string cause = outcome_of(std::current_exception()).verdict.reason;
            log_error(context, "on_error failed for event " + message->id, cause);
        }
    }
}

bool is_handler_of(const Transport& transport) { return transport_of_handler == &transport; }

}  // namespace millrace::detail
