#include "batch.hpp"

#include <algorithm>
#include <numeric>
#include <string_view>

namespace millrace::detail {
namespace {

Part positions_in(const Batch& batch) {
    Part positions(batch.messages.size());
    std::iota(positions.begin(), positions.end(), 0);
    return positions;
}

/// The last held message that overtakes none of its key. It tells an outage from a bad stretch.
Part farthest_of(const Batch& batch, bool is_ordered) {
    Part farthest;
    std::set<std::string_view> keys;
    for (const std::size_t position : batch.held()) {
        if (!is_ordered || keys.insert(batch.messages[position].key).second) {
            farthest = {position};
        }
    }
    return farthest;
}

}  // namespace

Part Batch::called() const { return part.empty() ? positions_in(*this) : part; }

bool Batch::is_called(std::size_t position) const {
    return part.empty() || std::binary_search(part.begin(), part.end(), position);
}

Part Batch::held() const { return held_among(positions_in(*this)); }

Part Batch::held_among(Part positions) const {
    const auto has_verdict = [this](std::size_t position) { return !leases[position]->is_held(); };
    positions.erase(std::remove_if(positions.begin(), positions.end(), has_verdict),
                    positions.end());
    return positions;
}

bool Batch::has_lost_one() const {
    return std::any_of(leases.begin(), leases.end(),
                       [](const auto& lease) { return lease->state == Lease::State::lost; });
}

Part Batch::at_stake() const {
    if (!narrowing || !narrowing->is_last_chance()) {
        return called();
    }

    // A retry may be on its last attempt, so it fails only alone.
    Part failing;
    for (const std::size_t position : held()) {
        const bool is_called = std::binary_search(part.begin(), part.end(), position);
        if (is_called || messages[position].receive_count == 1) {
            failing.push_back(position);
        }
    }
    return failing.empty() ? called() : failing;
}

bool Batch::advance(bool is_ordered) {
    if (!narrowing) {
        return false;
    }

    part = narrowing->is_last_chance() ? farthest_of(*this, is_ordered) : Part();
    while (part.empty() && narrowing->has_parts()) {
        part = held_among(narrowing->take_part());
    }
    return !part.empty();
}

}  // namespace millrace::detail
