#pragma once

#include "batch.hpp"
#include "context.hpp"
#include "handler.hpp"
#include "ledger.hpp"
#include "slowdown.hpp"

namespace millrace::detail {

/// Decides from a handler's result which messages to ack, nack, reject or release.
class Judge {
public:
    Judge(WorkerContext& context, Ledger& ledger, Slowdown& slowdown)
        : context_(context), ledger_(ledger), slowdown_(slowdown) {}

    /// Whether an error would divide the running call, instead of failing its messages.
    bool can_narrow(const Batch& batch) const;
    /// The messages that are still held afterwards wait in the batch's `narrowing`.
    void apply(Batch& batch, const Outcome& outcome);
    /// Gives the verdict to the messages of the running call, and releases the others.
    void settle(const Batch& batch, const Verdict& verdict);
    /// Counts these messages towards slowing down.
    void count_failure(const Batch& batch, const Part& failed);

private:
    bool reject_named(Batch& batch, const Outcome& outcome);
    bool divide(Batch& batch, const Outcome& outcome);
    void fail(Batch& batch, const Verdict& nack);
    void count_success(Batch& batch);
    /// Settles the held messages whose position is chosen.
    template <typename IsChosen>
    void give(const Batch& batch, const Verdict& verdict, IsChosen is_chosen);

    WorkerContext& context_;
    Ledger& ledger_;
    Slowdown& slowdown_;
};

}  // namespace millrace::detail
