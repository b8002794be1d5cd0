#include "calls.hpp"

#include <algorithm>
#include <string_view>

namespace millrace::detail {
namespace {

// How long the messages of a cancelled call stay leased, so that it can return first.
constexpr Duration wind_down = 5s;
// Creating many threads can be slow, and must leave the loop time to extend the leases.
constexpr Duration starting_time_max = 100ms;
constexpr std::size_t failures_before_slowing = 10;

bool is_retry(const Message& message) { return message.receive_count > 1; }

bool has_lost_one(const LeaseList& leases) {
    return std::any_of(leases.begin(), leases.end(),
                       [](const auto& lease) { return lease->state == Lease::State::lost; });
}

/// Whether its message goes back to the queue.
bool is_returned(const Lease& lease) {
    return lease.state == Lease::State::lost || lease.verdict.verb == Verb::nack ||
           lease.verdict.verb == Verb::release;
}

}  // namespace

void Calls::add(std::vector<Message> messages, Time sent) {
    const auto batch_max = static_cast<std::size_t>(context_.options.batch_max);
    // In order, a response is not divided, since two batches would then share a key.
    if (context_.is_ordered && static_cast<std::int64_t>(messages.size()) > room_in_batch()) {
        seal();
    }

    for (Message& message : messages) {
        if (filling() == nullptr) {
            waiting_.push_back(std::make_shared<Batch>());
            waiting_.back()->since = context_.loop.now();
        }

        Batch& batch = *waiting_.back();
        message.cancellation = Cancellation(batch.cancelled);
        batch.leases.push_back(ledger_.open(message.receipt, sent));
        batch.messages.push_back(std::move(message));
        if (batch.messages.size() == batch_max) {
            seal();
        }
    }

    if (is_failing()) {
        seal();
    }
}

void Calls::seal() {
    if (Batch* batch = filling()) {
        batch->is_sealed = true;
        batch->since = context_.loop.now();
    }
}

void Calls::review() {
    for (const BatchPtr& batch : running_) {
        review_running(*batch);
    }

    const std::optional<Time> due = batch_due();
    if (due && context_.loop.reached(*due)) {
        seal();
    }
    release_unstartable();
    start_ready();
}

std::size_t Calls::abandon() {
    for (const BatchPtr& batch : running_) {
        batch->cancelled->set();
    }
    return running_.size();
}

void Calls::note_own_verdict(Verb verb, const Receipts& receipts) {
    const std::set<std::string_view> wanted(receipts.begin(), receipts.end());
    LeaseList leases;

    const std::lock_guard lock(running_mutex_);
    for (const BatchPtr& batch : running_) {
        for (const auto& lease : batch->leases) {
            if (wanted.count(lease->receipt) > 0) {
                batch->own_receipts.insert(lease->receipt);
                leases.push_back(lease);
            }
        }
    }
    if (leases.empty()) {
        return;
    }

    // The loop gets this before the call's outcome, and before an extension can fail because of it.
    context_.loop.post([this, verb, leases] {
        for (const auto& lease : leases) {
            if (lease->is_held()) {
                ledger_.hand_over(*lease, verb);
            }
        }
    });
}

std::int64_t Calls::room() const {
    const auto busy_slots = static_cast<std::int64_t>(running_.size());
    std::int64_t room = (context_.options.concurrency - busy_slots) * context_.options.batch_max;

    for (const BatchPtr& batch : waiting_) {
        const auto size = static_cast<std::int64_t>(batch->messages.size());
        room -= batch->is_sealed ? context_.options.batch_max : size;
    }
    return room;
}

std::int64_t Calls::room_in_batch() const {
    const Batch* batch = filling();
    const std::size_t size = batch == nullptr ? 0 : batch->messages.size();
    return context_.options.batch_max - static_cast<std::int64_t>(size);
}

std::optional<Time> Calls::batch_due() const {
    if (const Batch* batch = filling()) {
        return batch->since + context_.options.batch_wait;
    }
    return std::nullopt;
}

bool Calls::has_wanted_call() {
    return std::any_of(running_.begin(), running_.end(), [this](const BatchPtr& batch) {
        return !batch->cancelled->is_set() || !context_.loop.reached(batch->parting_at);
    });
}

bool Calls::is_failing() const { return failure_streak_ >= failures_before_slowing; }

bool Calls::has_failed_retry() const { return has_failed_retry_; }

bool Calls::are_all_overdue() {
    const BatchOptions& options = context_.options;
    const Duration patience = options.handler_timeout + std::max(options.grace, wind_down);
    return !running_.empty() && context_.loop.reached(running_.back()->since + patience);
}

Calls::Batch* Calls::filling() const {
    return waiting_.empty() || waiting_.back()->is_sealed ? nullptr : waiting_.back().get();
}

void Calls::release_unstartable() {
    const bool is_halted = context_.is_stopping() || context_.is_paused;
    waiting_.remove_if([&](const BatchPtr& batch) {
        const Time deadline = batch->since + context_.options.handler_timeout;
        const bool has_waited_too_long = batch->is_sealed && context_.loop.reached(deadline);
        if (!is_halted && !has_waited_too_long && !has_lost_one(batch->leases)) {
            return false;
        }

        settle(*batch, {Verb::release});
        return true;
    });
}

void Calls::review_running(Batch& batch) {
    Loop& loop = context_.loop;
    const Duration timeout = context_.options.handler_timeout;

    if (batch.cancelled->is_set()) {
        if (loop.reached(batch.parting_at)) {
            settle(batch, batch.parting);
        }
    } else if (has_lost_one(batch.leases) || loop.reached(context_.grace_ends)) {
        cancel(batch, {Verb::release});
    } else if (loop.reached(batch.since + timeout)) {
        const std::string reason =
            "the handler timed out after " + std::to_string(timeout.count()) + " ms";
        context_.warn(reason);
        note_failure(batch);
        cancel(batch, {Verb::nack, reason});
    }
}

void Calls::cancel(Batch& batch, const Verdict& parting) {
    batch.parting = parting;
    batch.parting_at = context_.loop.now() + wind_down;
    context_.loop.reached(batch.parting_at);
    batch.cancelled->set();
}

void Calls::start_ready() {
    if (waiting_.empty()) {
        return;
    }

    // The broker frees a key when its lease ends, although the handler may still run. It also
    // orders the messages without a key of each subscription, which only a cancellation can upset.
    std::set<std::string_view> busy_keys;
    const auto occupy_keys = [&](const Batch& batch) {
        for (const Message& message : batch.messages) {
            if (!message.key.empty() || batch.cancelled->is_set()) {
                busy_keys.insert(message.key);
            }
        }
    };
    const auto has_busy_key = [&](const Message& message) { return busy_keys.count(message.key); };

    if (context_.is_ordered) {
        for (const BatchPtr& batch : running_) {
            occupy_keys(*batch);
        }
    }

    const auto slots = static_cast<std::size_t>(context_.options.concurrency);
    const Time starting_ends = Clock::now() + starting_time_max;
    for (auto next = waiting_.begin(); next != waiting_.end() && running_.size() < slots;) {
        const BatchPtr batch = *next;
        const std::vector<Message>& messages = batch->messages;
        if (batch->is_sealed && std::none_of(messages.begin(), messages.end(), has_busy_key)) {
            next = waiting_.erase(next);
            start(batch);
            if (Clock::now() >= starting_ends) {
                context_.loop.post([] {});
                return;
            }
        } else {
            ++next;
        }

        if (context_.is_ordered) {
            occupy_keys(*batch);
        }
    }
}

void Calls::start(const BatchPtr& batch) {
    batch->since = context_.loop.now();
    context_.loop.reached(batch->since + context_.options.handler_timeout);
    {
        const std::lock_guard lock(running_mutex_);
        running_.push_back(batch);
    }
    threads_.start([this, batch] { run(batch); });
}

// On the handler's thread.
void Calls::run(const BatchPtr& batch) {
    const Outcome outcome = call_handler(context_, handler_, batch->messages);

    if (outcome.error) {
        std::vector<const Message*> failed_messages;
        std::unique_lock lock(running_mutex_);
        for (const Message& message : batch->messages) {
            if (batch->own_receipts.count(message.receipt) == 0) {
                failed_messages.push_back(&message);
            }
        }
        lock.unlock();
        report_error(context_, outcome, failed_messages);
    }

    context_.loop.post([this, batch, verdict = outcome.verdict, has_failed = bool(outcome.error)] {
        finish(batch, verdict, has_failed);
    });
}

void Calls::finish(const BatchPtr& batch, const Verdict& verdict, bool has_failed) {
    {
        const std::lock_guard lock(running_mutex_);
        running_.remove(batch);
    }

    // That a cancelled handler returns does not mean that it has done its work.
    if (batch->cancelled->is_set()) {
        settle(*batch, batch->parting);
        return;
    }

    if (has_failed) {
        note_failure(*batch);
    } else {
        failure_streak_ = 0;
    }
    settle(*batch, verdict);
}

void Calls::settle(const Batch& batch, const Verdict& verdict) {
    // In order, a message must not overtake an earlier one of its key that returns to the queue.
    std::set<std::string_view> returned_keys;

    for (std::size_t index = 0; index < batch.leases.size(); ++index) {
        const std::shared_ptr<Lease>& lease = batch.leases[index];
        const std::string& key = batch.messages[index].key;
        if (lease->is_held()) {
            ledger_.settle(lease, returned_keys.count(key) > 0 ? Verdict{Verb::release} : verdict);
        }
        if (context_.is_ordered && is_returned(*lease)) {
            returned_keys.insert(key);
        }
    }
}

void Calls::note_failure(const Batch& batch) {
    const bool was_failing = is_failing();
    failure_streak_ += batch.messages.size();
    has_failed_retry_ = std::all_of(batch.messages.begin(), batch.messages.end(), is_retry);

    if (is_failing() && !was_failing) {
        context_.warn("the handler fails for every message; slowing down until a call succeeds");
    }
}

}  // namespace millrace::detail
