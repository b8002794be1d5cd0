#include "receiver.hpp"

#include "encoding.hpp"

namespace millrace::detail {
namespace {

constexpr Seconds poll_wait_max = 20s;
// For the journey of a poll that must be back in time.
constexpr Duration poll_margin = 100ms;
// Between the starts of two receives that return nothing.
constexpr Duration empty_interval = 500ms;
constexpr Duration requested_pause_max = 30s;

}  // namespace

void Receiver::receive_if_due() {
    if (!is_busy_ && is_due()) {
        is_recovering_ = context_.is_stopping();
        receive();
    }
}

std::int64_t Receiver::room() const {
    const std::size_t settling = ledger_.count(Lease::State::settling);
    return calls_.room() - static_cast<std::int64_t>(settling - ledger_.waiting_ack_count());
}

bool Receiver::is_about_to_receive() const {
    return is_busy_ && !is_polling_ && !context_.is_stopping() && !context_.is_paused;
}

void Receiver::warn_of_leases(const std::string& cause) {
    context_.warn("the last receive may have left messages leased: " + cause);
}

bool Receiver::is_due() {
    Loop& loop = context_.loop;
    if (context_.is_stopping()) {
        return may_hold_leases_ && (!is_recovering_ || loop.reached(not_before_));
    }
    if (context_.is_paused || room() <= 0) {
        return false;
    }

    // The receive that may end the worker does not wait for the pause after an empty one.
    const bool may_be_last = context_.options.until_empty && failures_ == 0 && !is_held_back_ &&
                             calls_.is_idle() &&
                             ledger_.count(Lease::State::settling) == ledger_.waiting_ack_count();
    return (may_be_last || loop.reached(not_before_)) && has_rested();
}

/// A slowed worker takes all untried messages, and between them one other after each pause.
bool Receiver::has_rested() {
    if (!slowdown_.is_on()) {
        rest_ends_.reset();
        return true;
    }
    if (is_untried_next()) {
        return true;
    }

    if (!rest_ends_) {
        rest_ends_ = context_.loop.now() + slowdown_.next_pause(is_passing());
    }
    return context_.loop.reached(*rest_ends_);
}

bool Receiver::is_passing() const {
    return slowdown_.wants_untried() && context_.transport.supports("untried");
}

bool Receiver::is_untried_next() const {
    return !is_recovering_ && !has_found_no_untried_ && !rest_ends_ && is_passing();
}

Seconds Receiver::poll_wait() const {
    // A lease counts from the start of its poll, so that is short.
    const Seconds wait = std::min(context_.options.lease / 3, poll_wait_max);

    // A poll for the rest of a batch must not outlast it. It would begin the next batch with too
    // few messages of a key, whose other messages the broker then holds back.
    const std::optional<Time> due = calls_.batch_due();
    if (due && context_.is_ordered) {
        const auto time_left = *due - context_.loop.now() - poll_margin;
        return std::clamp(std::chrono::floor<Seconds>(time_left), 0s, wait);
    }
    return wait;
}

Receive Receiver::plan(bool carries_acks) const {
    const BatchOptions& options = context_.options;
    Receive receive;
    receive.lease = options.lease;
    receive.is_untried = is_untried_next();
    receive.max = is_recovering_ ? last_max_ : std::min<std::int64_t>(room(), receipts_max);

    if (context_.is_ordered && context_.transport.supports("max_per_key")) {
        receive.max_per_key = options.batch_max;
        if (options.batch_max > 1 && !is_recovering_) {
            receive.max = std::min(receive.max, calls_.room_in_batch());
        }
    } else if (context_.is_ordered) {
        receive.max = 1;
    }
    if (slowdown_.is_on() && !receive.is_untried && !is_recovering_) {
        receive.max = 1;
    }

    if (!carries_acks && !is_recovering_ && !receive.is_untried && !options.until_empty) {
        receive.wait = poll_wait();
    }
    // A name costs the acks a commit of their own, so a busy worker without order has none.
    if (context_.is_ordered || receive.wait > 0s || may_hold_leases_) {
        receive.attempt = attempt_.empty() ? random_uuid() : attempt_;
    }
    return receive;
}

void Receiver::receive() {
    Sent sent;
    sent.receive = plan(ledger_.waiting_ack_count() > 0);
    sent.at = context_.loop.now();
    // A message that it holds now may return to the queue, or free its key, after this receive.
    sent.held_nothing = calls_.is_idle() && ledger_.count(Lease::State::settling) == 0;
    sent.acks = ledger_.take_acks();

    Receive request = sent.receive;
    request.acks = receipts_of(sent.acks);
    is_busy_ = true;
    is_polling_ = request.wait > 0s;
    attempt_ = request.attempt;
    last_max_ = request.max;
    has_found_no_untried_ = false;
    rest_ends_.reset();

    context_.start_request(
        [this, request = std::move(request)] {
            return context_.leases.receive(request, &context_.stopped);
        },
        [this, sent = std::move(sent)](Reply& reply) {
            is_busy_ = false;
            ledger_.confirm_acks(sent.acks, reply);
            if (reply.failure) {
                fail(sent.receive, *reply.failure);
            } else {
                succeed(sent, reply);
            }
        });
}

void Receiver::succeed(const Sent& sent, Reply& reply) {
    const bool is_empty = reply.messages.empty();
    const int earlier_failures = std::exchange(failures_, 0);
    is_held_back_ = false;
    not_before_ = {};

    // An interrupted poll can come back empty although the leader has leased.
    may_hold_leases_ = is_empty && is_polling_ && context_.is_stopping();
    if (!may_hold_leases_) {
        attempt_.clear();
    }

    if (!is_empty) {
        calls_.add(std::move(reply.messages), sent.at);
        return;
    }
    if (sent.receive.is_untried) {
        has_found_no_untried_ = true;
        return;
    }
    if (sent.acks.empty() || context_.options.until_empty) {
        not_before_ = sent.at + empty_interval;
    }

    if (context_.options.until_empty) {
        calls_.seal();
        if (sent.held_nothing && !context_.is_stopping()) {
            stop_unless_ready(earlier_failures);
        }
    }
}

void Receiver::fail(const Receive& receive, const Failure& failure) {
    if (receive.is_untried && context_.transport.drop_if_unsupported("untried", failure)) {
        context_.warn("this broker cannot let good messages pass failing ones");
        return;
    }

    const bool has_order = receive.max_per_key > 0;
    const bool is_not_fifo = has_order && failure.code == "conflicting_settings";
    if (has_order && context_.transport.drop_if_unsupported("max_per_key", failure)) {
        return;
    }
    if (is_not_fifo && !context_.options.ordered.has_value()) {
        context_.is_ordered = false;
        return;
    }

    if (failure.is_transient) {
        if (!receive.attempt.empty() && (failure.is_in_doubt || failure.status == 503)) {
            may_hold_leases_ = true;
        }
        const Duration requested = std::min(failure.requested_pause(), requested_pause_max);
        not_before_ = context_.loop.now() + std::max(backoff(++failures_), requested);
        return;
    }

    may_hold_leases_ = false;
    if (is_recovering_) {
        warn_of_leases(failure.text());
        return;
    }

    Failure explained = failure;
    if (is_not_fifo) {
        explained.detail = "`ordered` needs a FIFO queue: " + failure.detail;
    }
    context_.fail(explained);
}

// A limit, a pause or a busy key can cause an empty receive too.
void Receiver::stop_unless_ready(int earlier_failures) {
    const auto conclude = [this, earlier_failures](const Reply& reply) {
        is_busy_ = false;
        if (reply.failure) {
            // The pauses grow while only the counting fails.
            failures_ = earlier_failures;
            fail({}, *reply.failure);
            return;
        }

        is_held_back_ = reply.ready_count > 0;
        if (!is_held_back_) {
            context_.stop(context_.loop.now() + context_.options.grace);
        } else if (!std::exchange(has_logged_held_back_, true)) {
            context_.transport.log().write(
                LogLevel::info, context_.path + ": waiting for ready messages that are held back");
        }
    };

    is_busy_ = true;
    context_.start_request([this] { return context_.leases.count_ready(); }, conclude);
}

}  // namespace millrace::detail
