#include "pool.hpp"

namespace millrace::detail {
namespace {

constexpr Duration interruption_interval = 100ms;

BatchOptions checked(BatchOptions options) {
    if (options.concurrency < 1 || options.concurrency > 1000) {
        throw_invalid("concurrency must be from 1 to 1000");
    }
    if (options.batch_max < 1 || options.batch_max > 1000) {
        throw_invalid("batch_max must be from 1 to 1000");
    }
    if (options.lease < 3s || options.lease > 12h) {
        throw_invalid("lease must be from 3 s to 12 h");
    }
    if (options.handler_timeout <= 0ms) {
        throw_invalid("handler_timeout must be positive");
    }
    if (options.grace < 0ms || options.batch_wait < 0ms) {
        throw_invalid("grace and batch_wait cannot be negative");
    }

    options.handler_timeout = bounded(options.handler_timeout);
    options.grace = bounded(options.grace);
    options.batch_wait = bounded(options.batch_wait);
    return options;
}

}  // namespace

Pool::Pool(std::shared_ptr<Session> session, const std::string& queue_path, BatchHandler handler,
           const BatchOptions& options)
    : session_(std::move(session)),
      context_(session_->transport, queue_path, checked(options)),
      ledger_(context_),
      slowdown_(context_),
      calls_(context_, ledger_, slowdown_, std::move(handler)),
      receiver_(context_, ledger_, slowdown_, calls_) {}

Counts Pool::run(const std::function<bool()>& is_interrupted) {
    begin();
    try {
        work(is_interrupted);
    } catch (const std::exception& error) {
        context_.transport.log().write(LogLevel::error,
                                       context_.path + ": the worker failed: " + error.what());
        end();
        throw;
    }

    end();
    return counts();
}

void Pool::stop(Duration grace) {
    const Time deadline = Clock::now() + bounded(grace);
    context_.loop.post([this, deadline] { context_.stop(deadline); });
}

void Pool::set_paused(bool is_paused) {
    context_.is_paused = is_paused;
    wake();
}

void Pool::wake() {
    context_.loop.post([] {});
}

void Pool::note_own_verdict(const std::string& queue_path, Verb verb, const Receipts& receipts) {
    if (queue_path == context_.path) {
        calls_.note_own_verdict(verb, receipts);
    }
}

void Pool::begin() {
    if (has_begun_.exchange(true)) {
        throw_invalid("a worker runs only once");
    }

    const std::lock_guard lock(session_->mutex);
    if (session_->is_closing) {
        closed_failure().raise();
    }
    session_->running_pools.insert(this);
    is_running_ = true;
}

void Pool::work(const std::function<bool()>& is_interrupted) {
    Loop& loop = context_.loop;
    do {
        loop.turn();
        if (context_.transport.closed().is_set()) {
            closed_failure().raise();
        }

        if (is_interrupted && !context_.is_stopping()) {
            loop.reached(loop.now() + interruption_interval);
            if (is_interrupted()) {
                context_.stop(loop.now() + grace());
            }
        }
        review();
    } while (!is_finished());

    if (context_.failure) {
        context_.failure->raise();
    }
}

void Pool::end() {
    context_.ended.set();
    context_.requests.join();
    if (const std::size_t count = calls_.abandon(); count > 0) {
        context_.warn(std::to_string(count) +
                      " cancelled handlers still run, and the worker's destructor waits for them");
    }

    const std::lock_guard lock(session_->mutex);
    is_running_ = false;
    session_->running_pools.erase(this);
    session_->pool_ended.notify_all();
}

void Pool::review() {
    ledger_.expire();
    calls_.review();
    receiver_.receive_if_due();
    ledger_.send_due(receiver_.is_about_to_receive());

    if (!context_.is_stopping() && calls_.room() <= 0 &&
        ledger_.count(Lease::State::settling) == 0 && calls_.are_all_overdue()) {
        context_.fail({Kind::handlers_stuck,
                       "the handlers of " + context_.path + " ignore their cancellation"});
    }
}

bool Pool::is_finished() {
    if (!context_.is_stopping() || calls_.has_wanted_call() ||
        ledger_.count(Lease::State::held) > 0) {
        return false;
    }

    const std::size_t unsettled = ledger_.count(Lease::State::settling);
    if (unsettled == 0 && !receiver_.is_unsettled()) {
        return true;
    }

    // With the broker away, there is no point in outlasting the leases.
    if (!give_up_at_) {
        const Duration timeout = context_.transport.settings().timeout;
        give_up_at_ = context_.loop.now() + std::min<Duration>(context_.options.lease, timeout);
    }
    if (!context_.loop.reached(*give_up_at_)) {
        return false;
    }

    if (unsettled > 0) {
        context_.warn("gave up settling " + std::to_string(unsettled) + " messages");
    }
    if (receiver_.is_unsettled()) {
        receiver_.warn_of_leases("no node responded in time");
    }
    return true;
}

}  // namespace millrace::detail
