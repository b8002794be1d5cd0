#pragma once

#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "ledger.hpp"
#include "narrowing.hpp"

namespace millrace::detail {

/// Messages that share a slot. They get one call of the handler, and more if that fails.
struct Batch {
    /// The messages of the running call.
    Part called() const;
    std::size_t called_count() const { return part.empty() ? messages.size() : part.size(); }
    bool is_called(std::size_t position) const;

    /// The messages without a verdict.
    Part held() const;
    Part held_among(Part positions) const;
    bool has_lost_one() const;

    /// The messages that fail with the running call, unless that is narrowed down.
    Part at_stake() const;
    /// Chooses the messages of the next call. Returns false if none is left.
    bool advance(bool is_ordered);

    /// The handler reads these, so they do not change once it has started.
    std::vector<Message> messages;
    /// One for each message.
    LeaseList leases;
    /// When its first message arrived, then when it was sealed, then when its latest call started.
    Time since;
    bool is_sealed = false;

    /// Empty during the first call, which has all messages.
    Part part;
    std::optional<Narrowing> narrowing;

    std::shared_ptr<Flag> cancelled = std::make_shared<Flag>();
    /// Replaces the outcome of a cancelled call, when that returns or at `parting_at`.
    Verdict parting;
    Time parting_at;

    /// The receipts that the application has settled. Guarded by `Calls::running_mutex_`.
    std::set<std::string> own_receipts;
};

}  // namespace millrace::detail
