#pragma once

#include <list>
#include <memory>
#include <mutex>
#include <optional>
#include <vector>

#include "batch.hpp"
#include "context.hpp"
#include "handler.hpp"
#include "judge.hpp"
#include "ledger.hpp"
#include "slowdown.hpp"

namespace millrace::detail {

/// Gathers messages into batches, and calls the handler for each. One message is a batch too.
class Calls {
public:
    Calls(WorkerContext& context, Ledger& ledger, Slowdown& slowdown, BatchHandler handler)
        : context_(context),
          ledger_(ledger),
          slowdown_(slowdown),
          judge_(context, ledger, slowdown),
          handler_(std::move(handler)) {}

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
    /// Whether there are calls, and all have outlasted their timeout and then the grace.
    bool are_all_overdue();

private:
    using BatchPtr = std::shared_ptr<Batch>;

    Batch* filling() const;
    bool is_halted() const { return context_.is_stopping() || context_.is_paused; }
    void release_unstartable();
    void review_running(Batch& batch);
    void cancel(Batch& batch, const Verdict& parting);
    void start_ready();
    void start(const BatchPtr& batch);
    void call(const BatchPtr& batch);
    void run(const BatchPtr& batch, const Part& at_stake);
    void report(const Batch& batch, const Outcome& outcome, const Part& at_stake);
    void finish(const BatchPtr& batch, const Outcome& outcome);
    bool conclude(Batch& batch, const Outcome& outcome);

    WorkerContext& context_;
    Ledger& ledger_;
    const Slowdown& slowdown_;
    Judge judge_;
    const BatchHandler handler_;

    std::list<BatchPtr> waiting_;
    /// By the start of their latest call. The loop's thread changes it under the mutex, and other
    /// threads read it under the mutex.
    std::list<BatchPtr> running_;
    std::mutex running_mutex_;

    // Last, so that the handlers end before what they use.
    Threads threads_;
};

}  // namespace millrace::detail
