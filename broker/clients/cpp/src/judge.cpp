#include "judge.hpp"

#include <algorithm>
#include <limits>
#include <string_view>

namespace millrace::detail {
namespace {

/// Whether its message goes back to the queue.
bool is_returned(const Lease& lease) {
    return lease.state == Lease::State::lost || lease.verdict.verb == Verb::nack ||
           lease.verdict.verb == Verb::release;
}

Narrowing& narrowing_of(Batch& batch) {
    return batch.narrowing ? *batch.narrowing : batch.narrowing.emplace();
}

}  // namespace

template <typename IsChosen>
void Judge::give(const Batch& batch, const Verdict& verdict, IsChosen is_chosen) {
    // In order, a message must not overtake an earlier one of its key that returns to the queue.
    std::set<std::string_view> returned_keys;

    for (std::size_t position = 0; position < batch.leases.size(); ++position) {
        const std::shared_ptr<Lease>& lease = batch.leases[position];
        const std::string& key = batch.messages[position].key;
        if (lease->is_held() && returned_keys.count(key) > 0) {
            ledger_.settle(lease, {Verb::release});
        } else if (lease->is_held() && is_chosen(position)) {
            ledger_.settle(lease, verdict);
        }

        if (context_.is_ordered && is_returned(*lease)) {
            returned_keys.insert(key);
        }
    }
}

bool Judge::can_narrow(const Batch& batch) const {
    return context_.options.narrow && batch.called_count() > 1;
}

void Judge::apply(Batch& batch, const Outcome& outcome) {
    const Verdict& verdict = outcome.verdict;
    const bool blames_a_message = outcome.error || verdict.verb == Verb::reject;
    if (blames_a_message && (reject_named(batch, outcome) || divide(batch, outcome))) {
        return;
    }
    if (outcome.error) {
        fail(batch, verdict);
        return;
    }

    // A `Retry` asks for time, so it also ends the narrowing.
    if (verdict.verb == Verb::nack) {
        settle(batch, verdict);
    } else {
        give(batch, verdict, [&](std::size_t position) { return batch.is_called(position); });
    }
    count_success(batch);
}

void Judge::settle(const Batch& batch, const Verdict& verdict) {
    give(batch, verdict, [&](std::size_t position) { return batch.is_called(position); });
    if (batch.narrowing) {
        give(batch, {Verb::release}, [](std::size_t) { return true; });
    }
}

void Judge::count_failure(const Batch& batch, const Part& failed) {
    std::uint64_t attempt = std::numeric_limits<std::uint64_t>::max();
    for (const std::size_t position : failed) {
        attempt = std::min(attempt, batch.messages[position].receive_count);
    }
    slowdown_.count_failure(failed.size(), attempt);
}

/// If the outcome names one of several messages, rejects that, and keeps the others for a call.
bool Judge::reject_named(Batch& batch, const Outcome& outcome) {
    const auto is_named = [&](std::size_t position) {
        return batch.messages[position].receipt == outcome.named_receipt;
    };
    Part called = batch.called();
    if (called.size() == 1 || std::none_of(called.begin(), called.end(), is_named)) {
        return false;
    }

    give(batch, outcome.verdict, is_named);
    narrowing_of(batch).repeat(std::move(called));
    count_success(batch);
    return true;
}

/// Keeps a failure from the messages that it may not be about. Returns whether it has.
bool Judge::divide(Batch& batch, const Outcome& outcome) {
    if (!can_narrow(batch) || batch.held_among(batch.called()).empty()) {
        return false;
    }
    if (!batch.narrowing) {
        const std::string cause =
            outcome.error ? outcome.verdict.reason : "its rejection names no message";
        context_.warn("narrowing down a failed batch: " + cause);
    }

    // This releases the messages behind one that the handler has returned itself.
    give(batch, {Verb::release}, [](std::size_t) { return false; });

    Narrowing& narrowing = narrowing_of(batch);
    narrowing.halve(batch.held_among(batch.called()));
    narrowing.count_failure();
    return true;
}

void Judge::fail(Batch& batch, const Verdict& nack) {
    const Part failed = batch.at_stake();
    if (batch.narrowing && batch.narrowing->is_last_chance() && failed.size() > 1) {
        context_.warn("stopped narrowing down a batch: over " +
                      std::to_string(Narrowing::failures_max) + " calls in a row have failed, so " +
                      std::to_string(failed.size()) + " messages fail together");
    }

    give(batch, nack, [&](std::size_t position) {
        return std::binary_search(failed.begin(), failed.end(), position);
    });
    count_failure(batch, failed);
    if (batch.narrowing) {
        batch.narrowing->count_failure();
    }
}

void Judge::count_success(Batch& batch) {
    slowdown_.count_success();
    if (batch.narrowing) {
        batch.narrowing->count_success();
    }
}

}  // namespace millrace::detail
