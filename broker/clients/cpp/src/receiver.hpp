#pragma once

#include <optional>
#include <string>

#include "calls.hpp"
#include "context.hpp"
#include "ledger.hpp"
#include "slowdown.hpp"

namespace millrace::detail {

/// Makes a worker's receives, one at a time.
class Receiver {
public:
    Receiver(WorkerContext& context, Ledger& ledger, Slowdown& slowdown, Calls& calls)
        : context_(context), ledger_(ledger), slowdown_(slowdown), calls_(calls) {}

    void receive_if_due();

    /// How many messages the worker can take. A message keeps its room until it is settled, unless
    /// its ack can go with the receive.
    std::int64_t room() const;
    /// Whether a receive without a wait is in flight, so that the next one will leave soon.
    bool is_about_to_receive() const;
    /// Whether the worker may have leases that it does not know of yet.
    bool is_unsettled() const { return is_busy_ || may_hold_leases_; }
    void warn_of_leases(const std::string& cause);

private:
    /// What a receive asked for, and what the worker held then.
    struct Sent {
        Receive receive;
        LeaseList acks;
        Time at;
        bool held_nothing = false;
    };

    bool is_due();
    bool has_rested();
    bool is_passing() const;
    bool is_untried_next() const;
    Seconds poll_wait() const;
    Receive plan(bool carries_acks) const;
    void receive();
    void succeed(const Sent& sent, Reply& reply);
    void fail(const Receive& receive, const Failure& failure);
    void stop_unless_ready(int earlier_failures);

    WorkerContext& context_;
    Ledger& ledger_;
    Slowdown& slowdown_;
    Calls& calls_;

    bool is_busy_ = false;
    bool is_polling_ = false;
    int failures_ = 0;
    Time not_before_;

    /// The name of the receive. A response uses it up: after a release, it would repeat a receipt.
    std::string attempt_;
    std::int64_t last_max_ = 1;
    /// A receive with that name may have leased messages.
    bool may_hold_leases_ = false;
    /// A stop is repeating that receive, to release them.
    bool is_recovering_ = false;

    /// The last receive found nothing, although messages are ready.
    bool is_held_back_ = false;
    bool has_logged_held_back_ = false;

    // While every call fails.
    bool has_found_no_untried_ = false;
    std::optional<Time> rest_ends_;
};

}  // namespace millrace::detail
