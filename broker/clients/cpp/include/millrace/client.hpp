// The client, and its topics and queues. All calls block, and any thread may make them.
#pragma once

#include <chrono>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <type_traits>
#include <utility>
#include <vector>

#include "millrace/error.hpp"
#include "millrace/event.hpp"
#include "millrace/worker.hpp"

namespace millrace {

namespace detail {
struct Session;

using BatchHandler = std::function<void(const std::vector<Message>&)>;

// A `std::function` would drop a returned future or `false`, and the worker would ack.
template <typename Handler, typename Argument>
constexpr void check_handler() {
    static_assert(std::is_void_v<std::invoke_result_t<Handler&, const Argument&>>,
                  "a handler returns nothing: finish the work in it, and throw if that fails");
}
}  // namespace detail

/// The URLs in `MILLRACE_SERVER`, or else http://127.0.0.1:7440.
std::vector<std::string> default_urls();

enum class LogLevel { info, warning, error };

struct ClientOptions {
    std::vector<std::string> urls = default_urls();
    /// By default the content of `MILLRACE_TOKEN_FILE`, or `MILLRACE_TOKEN`.
    std::string token{};
    /// Replaces `token`. It is called for each request, also by several threads at once.
    std::function<std::string()> token_function{};
    /// The authority to trust, as PEM. By default `MILLRACE_CA`, or those of the system.
    std::string ca_file{};
    /// The client's certificate, as PEM. By default `MILLRACE_CERT`.
    std::string cert_file{};
    /// Its private key, unless `cert_file` has it. All three files are reloaded when they change.
    std::string key_file{};
    /// The account to work in. By default `MILLRACE_ACCOUNT`.
    std::string account{};
    /// How long a call is retried. Keep it well below the destination's `deduplication_seconds`.
    std::chrono::milliseconds timeout = std::chrono::seconds(60);
    /// How long a node may be silent. At most a third of `timeout` applies.
    std::chrono::milliseconds request_timeout = std::chrono::seconds(10);
    /// Sends the requests for a topic or queue to the URL of the node that leads it.
    bool follow_leader = true;
    /// Gets the log instead of standard error, also from several threads at once.
    std::function<void(LogLevel, const std::string&)> log{};
};

struct ReceiveOptions {
    int max = 1;
    /// How long to wait for the first message.
    std::chrono::seconds wait{0};
    /// By default the queue's `visibility_seconds`.
    std::optional<std::chrono::seconds> lease{};
};

struct NackOptions {
    std::string reason{};
    /// By default the queue's `retry_seconds`.
    std::optional<std::chrono::seconds> delay{};
};

struct RequestOptions {
    std::map<std::string, std::string> headers{};
    /// Allows repeating a POST or PATCH whose outcome is unknown.
    bool idempotent = false;
    /// Extends the timeouts by the time that the broker may take on purpose, as in a long poll.
    std::chrono::seconds wait{0};
};

class Topic {
public:
    /// Returns when the event is stored.
    Accepted publish(const Event& event) const;
    /// Stores any number of events, those of each key in order. Throws `BatchError` unless all are.
    std::vector<Accepted> publish_batch(const std::vector<Event>& events) const;

private:
    friend class Client;
    Topic(std::shared_ptr<detail::Session> session, std::string path);

    std::shared_ptr<detail::Session> session_;
    std::string path_;
};

class Queue {
public:
    /// Returns when the event is stored.
    Accepted send(const Event& event) const;
    /// Stores any number of events, those of each key in order. Throws `BatchError` unless all are.
    std::vector<Accepted> send_batch(const std::vector<Event>& events) const;

    /// Leases messages. Unlike a worker, it does not extend the leases.
    [[nodiscard]] std::vector<Message> receive(const ReceiveOptions& options = {}) const;

    /// Deletes messages.
    void ack(const std::vector<std::string>& receipts) const;
    /// Returns messages for another attempt.
    void nack(const std::vector<std::string>& receipts, const NackOptions& options = {}) const;
    /// Dead-letters messages, or deletes them if there is no dead-letter queue.
    void reject(const std::vector<std::string>& receipts, const std::string& reason = "") const;
    /// Returns messages that were not tried, so that their receive does not count.
    void release(const std::vector<std::string>& receipts) const;
    /// Makes leases end this long from now.
    void extend(const std::vector<std::string>& receipts, std::chrono::seconds lease) const;

    /// A worker that calls `handler(const Message&)`. A return acks, and an exception nacks.
    template <typename Handler>
    [[nodiscard]] Worker worker(Handler handler, const WorkerOptions& options = {}) const {
        detail::check_handler<Handler, Message>();
        auto shared = std::make_shared<Handler>(std::move(handler));
        auto handle = [shared](const std::vector<Message>& batch) { (*shared)(batch.front()); };
        return make_worker(std::move(handle), BatchOptions{options, 1});
    }

    /// A worker that calls `handler(const std::vector<Message>&)`. A return acks each message
    /// that the handler has not settled itself. After an exception other than `Retry`, the handler
    /// can see a message again: see `BatchOptions::narrow` and `Reject`.
    template <typename Handler>
    [[nodiscard]] Worker batch_worker(Handler handler, const BatchOptions& options = {}) const {
        detail::check_handler<Handler, std::vector<Message>>();
        auto shared = std::make_shared<Handler>(std::move(handler));
        auto handle = [shared](const std::vector<Message>& batch) { (*shared)(batch); };
        return make_worker(std::move(handle), options);
    }

private:
    friend class Client;
    Queue(std::shared_ptr<detail::Session> session, std::string path);

    Worker make_worker(detail::BatchHandler handler, const BatchOptions& options) const;

    std::shared_ptr<detail::Session> session_;
    std::string path_;
};

/// Copies of a client, and its topics, queues and workers, share its connections and keep it alive.
class Client {
public:
    /// Checks the options and loads the certificates. It sends no request.
    explicit Client(const ClientOptions& options = {});

    Topic topic(const std::string& name) const;
    Queue queue(const std::string& name) const;

    /// Calls any route except a stream. The path is percent-encoded, and may have a query.
    Data request(const std::string& method, const std::string& path, const Data& body = {},
                 const RequestOptions& options = {}) const;

    /// Stops the workers and waits for them. Then ends all calls, and refuses new ones.
    void close() const;
    /// Waits this long at most, of which the handlers get half at most.
    void close(std::chrono::milliseconds limit) const;

private:
    std::shared_ptr<detail::Session> session_;
};

}  // namespace millrace
