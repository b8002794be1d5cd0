// The requests that take, extend and settle the leases of a queue.
#pragma once

#include <atomic>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "millrace/event.hpp"
#include "transport.hpp"

namespace millrace::detail {

/// The most receipts or messages in one request.
constexpr std::size_t receipts_max = 1000;

using Receipts = std::vector<std::string>;
/// The error code of each receipt that a request could not apply.
using ReceiptCodes = std::map<std::string, std::string>;

bool means_lost_lease(const std::string& code);

enum class Verb { ack, nack, reject, release, extend };

std::string name_of(Verb verb);

struct Verdict {
    bool operator==(const Verdict& other) const {
        return verb == other.verb && reason == other.reason && time == other.time;
    }

    Verb verb = Verb::ack;
    std::string reason{};
    /// The delay of a nack, or the lease of an extension.
    std::optional<Seconds> time{};
};

struct Receive {
    std::int64_t max = 1;
    /// Zero for no order.
    std::int64_t max_per_key = 0;
    /// Passes over the messages that were received before.
    bool is_untried = false;
    Seconds wait{0};
    std::optional<Seconds> lease;
    /// A name under which a repetition gets the same messages.
    std::string attempt;
    Receipts acks;
};

/// The outcome of a request. Each kind of request fills in its own fields.
struct Reply {
    MaybeFailure failure;
    std::vector<Message> messages;
    ReceiptCodes failed_receipts;
    std::uint64_t ready_count = 0;
};

class Leases {
public:
    /// `abort` ends its requests, and `timeout` is that of each attempt.
    Leases(Transport& transport, std::string queue_path, const Flag& abort, Duration timeout)
        : transport_(transport), path_(std::move(queue_path)), abort_(abort), timeout_(timeout) {}

    // These make one attempt.
    Reply receive(const Receive& receive, const Flag* hang_up = nullptr);
    Reply extend(const Receipts& receipts, Seconds lease);
    /// Counts none without the permission to read the queue.
    Reply count_ready();

    /// Repeats the request until each receipt has a result. The failed receipts had no lease.
    Reply settle(const Verdict& verdict, Receipts receipts, Retries& retries);

    /// Whether the broker served the latest request, or has the first long poll.
    bool is_connected() const { return health_ == Health::reachable; }

private:
    enum class Health { untried, reachable, unreachable };

    Request new_request(const std::string& suffix, const char* expected_member) const;
    Response attempt(const Request& request);
    Reply apply(const Verdict& verdict, const Receipts& receipts, bool is_late, int timeouts);
    /// Leaves out what an older broker lacks. Returns the optional feature that is still needed.
    std::string adapt(Verdict& verdict);

    Transport& transport_;
    const std::string path_;
    const Flag& abort_;
    const Duration timeout_;
    std::atomic<Health> health_{Health::untried};
};

}  // namespace millrace::detail
