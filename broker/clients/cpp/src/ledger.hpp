#pragma once

#include <atomic>
#include <memory>
#include <string>
#include <vector>

#include "context.hpp"

namespace millrace::detail {

struct Lease {
    enum class State {
        held,
        /// Its verdict waits for a request or a response.
        settling,
        /// The worker or the handler has settled it.
        settled,
        lost,
    };

    bool is_held() const { return state == State::held; }
    bool is_open() const { return state == State::held || state == State::settling; }

    std::string receipt;
    /// When the request that set it was sent. It began no earlier.
    Time renewed;
    State state = State::held;
    /// Set once it is settling or settled.
    Verdict verdict;
};

using LeaseList = std::vector<std::shared_ptr<Lease>>;

Receipts receipts_of(const LeaseList& leases);

/// Extends a worker's leases, and sends and counts their verdicts.
class Ledger {
public:
    explicit Ledger(WorkerContext& context) : context_(context) {}

    std::shared_ptr<Lease> open(const std::string& receipt, Time renewed);
    void settle(const std::shared_ptr<Lease>& lease, const Verdict& verdict);
    /// Leaves a lease to the application, which is settling it.
    void hand_over(Lease& lease, Verb verb);

    /// Gives up the leases that have run out.
    void expire();
    /// Starts the requests that are due. Acks can wait for a receive that is about to leave.
    void send_due(bool does_receive_follow);

    /// The acks that the next receive can carry.
    std::size_t waiting_ack_count() const { return std::min(acks_.size(), receipts_max); }
    LeaseList take_acks();
    /// Applies the outcome of the receive that carried these.
    void confirm_acks(const LeaseList& acks, const Reply& reply);

    std::size_t count(Lease::State state) const;
    /// For any thread.
    Counts counts() const { return {ack_count_, nack_count_, reject_count_}; }

private:
    void count_verdict(Verb verb);
    void lose(Lease& lease, const std::string& cause);
    LeaseList take_next_verdicts();
    /// Settles leases with one verdict, however long the broker is away. Sets `is_busy` meanwhile.
    void send(const LeaseList& leases, bool is_in_doubt, bool* is_busy);
    void extend_if_due();
    void apply_extension(const LeaseList& leases, const Reply& reply, Time sent);

    WorkerContext& context_;
    LeaseList leases_;

    // Those that wait for a request, the oldest first.
    LeaseList acks_;
    LeaseList other_verdicts_;
    bool is_sending_acks_ = false;
    bool is_sending_others_ = false;

    bool is_extending_ = false;
    int extension_failures_ = 0;
    Time next_extension_;

    std::atomic<std::uint64_t> ack_count_{0};
    std::atomic<std::uint64_t> nack_count_{0};
    std::atomic<std::uint64_t> reject_count_{0};
};

}  // namespace millrace::detail
