#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "calls.hpp"
#include "context.hpp"
#include "ledger.hpp"
#include "receiver.hpp"
#include "session.hpp"
#include "slowdown.hpp"

namespace millrace::detail {

/// A worker. The thread in `run` owns its state, and reviews that after each change. Any thread may
/// call the other methods.
class Pool {
public:
    Pool(std::shared_ptr<Session> session, const std::string& queue_path, BatchHandler handler,
         const BatchOptions& options);

    /// If `is_interrupted` is given, it is asked regularly whether to stop.
    Counts run(const std::function<bool()>& is_interrupted);

    void stop(Duration grace);
    void set_paused(bool is_paused);
    void wake();
    void note_own_verdict(const std::string& queue_path, Verb verb, const Receipts& receipts);

    Duration grace() const { return context_.options.grace; }
    bool is_running() const { return is_running_; }
    bool is_connected() const { return is_running_ && context_.leases.is_connected(); }
    bool is_paused() const { return context_.is_paused; }
    Counts counts() const { return ledger_.counts(); }

private:
    void begin();
    void work(const std::function<bool()>& is_interrupted);
    void end();
    void review();
    bool is_finished();

    std::shared_ptr<Session> session_;
    WorkerContext context_;
    Ledger ledger_;
    Slowdown slowdown_;
    Calls calls_;
    Receiver receiver_;

    std::atomic<bool> has_begun_{false};
    std::atomic<bool> is_running_{false};
    std::optional<Time> give_up_at_;
};

}  // namespace millrace::detail
