#pragma once

#include <condition_variable>
#include <mutex>
#include <set>

#include "transport.hpp"

namespace millrace::detail {

class Pool;

/// What the copies of a client share.
struct Session {
    explicit Session(const ClientOptions& options) : transport(options) {}

    Transport transport;

    /// Guards the following.
    std::mutex mutex;
    std::set<Pool*> running_pools;
    std::condition_variable pool_ended;
    bool is_closing = false;
};

}  // namespace millrace::detail
