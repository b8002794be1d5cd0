#pragma once

#include <list>
#include <memory>
#include <mutex>
#include <set>
#include <string>
#include <vector>

#include "context.hpp"
#include "handler.hpp"
#include "ledger.hpp"

namespace millrace::detail {

/// Gathers messages into batches, and calls the handler for each. One message is a batch too.
class Calls {
public:
    Calls(WorkerContext& context, Ledger& ledger, BatchHandler handler)
        : context_(context), ledger_(ledger), handler_(std::move(handler)) {}

    /// Takes the messages of a receive that was sent at this time.
    void add(std::vector<Message> messages, Time sent);
    /// Lets the batch that is being filled start as it is.
    void seal();
    /// Starts, cancels and releases what is due.
    void review();
    /// Cancels the calls that outlive the worker. Returns their number.
    std::size_t abandon();

    /// For any thread: the application is settling these, which may be in running calls.
    void note_own_verdict(Verb verb, const Receipts& receipts);

    /// How many messages the free slots can take, beyond those that wait.
    std::int64_t room() const;
    /// How many messages the batch that is being filled lacks, or else a whole batch.
    std::int64_t room_in_batch() const;
    /// When the batch that is being filled starts, if there is one.
    std::optional<Time> batch_due() const;
    bool is_idle() const { return waiting_.empty() && running_.empty(); }
    /// Whether a call runs that a stop waits for, even if it has settled its messages itself.
    bool has_wanted_call();
    /// Whether so many calls in a row have failed that the worker should hold back.
    bool is_failing() const;
    /// Whether the latest failed call had no message on its first attempt.
    bool has_failed_retry() const;
    /// Whether there are calls, and all have outlasted their timeout and then the grace.
    bool are_all_overdue();

private:
    struct Batch {
        /// The handler reads these, so they do not change once it has started.
        std::vector<Message> messages;
        /// One for each message.
        LeaseList leases;
        /// When its first message arrived, then when it was sealed, then when its call started.
        Time since;
        bool is_sealed = false;

        std::shared_ptr<Flag> cancelled = std::make_shared<Flag>();
        /// Replaces the outcome of a cancelled call, when that returns or at `parting_at`.
        Verdict parting;
        Time parting_at;

        /// The receipts that the application has settled. Guarded by `running_mutex_`.
        std::set<std::string> own_receipts;
    };
    using BatchPtr = std::shared_ptr<Batch>;

    Batch* filling() const;
    void release_unstartable();
    void review_running(Batch& batch);
    void cancel(Batch& batch, const Verdict& parting);
    void start_ready();
    void start(const BatchPtr& batch);
    void run(const BatchPtr& batch);
    void finish(const BatchPtr& batch, const Verdict& verdict, bool has_failed);
    void settle(const Batch& batch, const Verdict& verdict);
    void note_failure(const Batch& batch);

    WorkerContext& context_;
    Ledger& ledger_;
    const BatchHandler handler_;

    std::list<BatchPtr> waiting_;
    /// The loop's thread changes it under the mutex, and other threads read it under the mutex.
    std::list<BatchPtr> running_;
    std::mutex running_mutex_;
    /// The messages whose calls have failed since one did not.
    std::size_t failure_streak_ = 0;
    bool has_failed_retry_ = false;

    // Last, so that the handlers end before what they use.
    Threads threads_;
};

}  // namespace millrace::detail
