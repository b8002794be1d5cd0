#include "calls.hpp"

#include <algorithm>
#include <set>
#include <string_view>

namespace millrace::detail {
namespace {

// How long the messages of a cancelled call stay leased, so that it can return first.
constexpr Duration wind_down = 5s;
// Creating many threads can be slow, and must leave the loop time to extend the leases.
constexpr Duration starting_time_max = 100ms;

std::vector<Message> messages_of_part(const Batch& batch) {
    std::vector<Message> messages;
    messages.reserve(batch.part.size());
    for (const std::size_t position : batch.part) {
        messages.push_back(batch.messages[position]);
    }
    return messages;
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

    if (slowdown_.is_on()) {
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

bool Calls::are_all_overdue() {
    const BatchOptions& options = context_.options;
    const Duration patience = options.handler_timeout + std::max(options.grace, wind_down);
    return !running_.empty() && context_.loop.reached(running_.back()->since + patience);
}

Batch* Calls::filling() const {
    return waiting_.empty() || waiting_.back()->is_sealed ? nullptr : waiting_.back().get();
}

void Calls::release_unstartable() {
    waiting_.remove_if([&](const BatchPtr& batch) {
        const Time deadline = batch->since + context_.options.handler_timeout;
        const bool has_waited_too_long = batch->is_sealed && context_.loop.reached(deadline);
        if (!is_halted() && !has_waited_too_long && !batch->has_lost_one()) {
            return false;
        }

        judge_.settle(*batch, {Verb::release});
        return true;
    });
}

void Calls::review_running(Batch& batch) {
    Loop& loop = context_.loop;
    const Duration timeout = context_.options.handler_timeout;

    if (batch.cancelled->is_set()) {
        if (loop.reached(batch.parting_at)) {
            judge_.settle(batch, batch.parting);
        }
    } else if (batch.has_lost_one() || loop.reached(context_.grace_ends)) {
        cancel(batch, {Verb::release});
    } else if (loop.reached(batch.since + timeout)) {
        const std::string reason =
            "the handler timed out after " + std::to_string(timeout.count()) + " ms";
        context_.warn(reason);
        judge_.count_failure(batch, batch.called());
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
    {
        const std::lock_guard lock(running_mutex_);
        running_.push_back(batch);
    }
    call(batch);
}

void Calls::call(const BatchPtr& batch) {
    batch->since = context_.loop.now();
    context_.loop.reached(batch->since + context_.options.handler_timeout);

    // The handler's thread cannot look at the leases.
    Part at_stake = batch->narrowing ? batch->at_stake() : Part();
    threads_.start([this, batch, at_stake = std::move(at_stake)] { run(batch, at_stake); });
}

// On the handler's thread. `at_stake` is empty for the first call of a batch.
void Calls::run(const BatchPtr& batch, const Part& at_stake) {
    const bool is_first = at_stake.empty();
    Outcome outcome = is_first ? call_handler(context_, handler_, batch->messages)
                               : call_handler(context_, handler_, messages_of_part(*batch));
    if (outcome.error) {
        report(*batch, outcome, is_first ? batch->called() : at_stake);
    }
    context_.loop.post([this, batch, outcome = std::move(outcome)] { finish(batch, outcome); });
}

// On the handler's thread.
void Calls::report(const Batch& batch, const Outcome& outcome, const Part& at_stake) {
    std::vector<const Message*> failed_messages;
    {
        const std::lock_guard lock(running_mutex_);
        for (const std::size_t position : at_stake) {
            if (batch.own_receipts.count(batch.messages[position].receipt) == 0) {
                failed_messages.push_back(&batch.messages[position]);
            }
        }
    }

    if (failed_messages.empty() || !judge_.can_narrow(batch)) {
        report_error(context_, outcome, failed_messages);
    }
}

void Calls::finish(const BatchPtr& batch, const Outcome& outcome) {
    const bool has_next_call = conclude(*batch, outcome);
    {
        const std::lock_guard lock(running_mutex_);
        running_.remove(batch);
        if (has_next_call) {
            running_.push_back(batch);
        }
    }

    if (has_next_call) {
        call(batch);
    }
}

/// Settles what the call has decided. Returns whether a part of the batch gets another call.
bool Calls::conclude(Batch& batch, const Outcome& outcome) {
    // That a cancelled handler returns does not mean that it has done its work.
    if (batch.cancelled->is_set()) {
        judge_.settle(batch, batch.parting);
        return false;
    }

    judge_.apply(batch, outcome);
    if (batch.narrowing && (is_halted() || batch.has_lost_one())) {
        judge_.settle(batch, {Verb::release});
        return false;
    }
    return batch.advance(context_.is_ordered);
}

}  // namespace millrace::detail
