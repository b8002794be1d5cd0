#include "millrace/client.hpp"

#include "encoding.hpp"
#include "handler.hpp"
#include "leases.hpp"
#include "pool.hpp"
#include "request.hpp"
#include "sender.hpp"
#include "session.hpp"

namespace millrace {

using namespace detail;

namespace {

std::string path_of(const std::string& collection, const std::string& name) {
    // A proxy may resolve these, which would make a request one for another route.
    if (name.empty() || name == "." || name == "..") {
        throw_invalid("a name cannot be empty, . or ..");
    }
    return "/v1/" + collection + "/" + percent_encode(name);
}

Leases plain_leases(Transport& transport, const std::string& path) {
    return {transport, path, transport.closed(), transport.settings().request_timeout};
}

Failure lost_leases(const ReceiptCodes& lost, std::size_t total) {
    Failure failure(Kind::lease_lost, std::to_string(lost.size()) + " of " +
                                          std::to_string(total) + " receipts have no lease");
    failure.code = lost.begin()->second;
    for (const auto& [receipt, code] : lost) {
        failure.receipts.push_back(receipt);
    }
    return failure;
}

void settle(Session& session, const std::string& path, const Verdict& verdict,
            const Receipts& receipts) {
    if (verdict.verb != Verb::extend) {
        const std::lock_guard lock(session.mutex);
        for (Pool* pool : session.running_pools) {
            pool->note_own_verdict(path, verdict.verb, receipts);
        }
    }

    Retries retries = session.transport.new_retries();
    const Reply reply = plain_leases(session.transport, path).settle(verdict, receipts, retries);
    if (reply.failure) {
        retries.final_error(*reply.failure).raise();
    }
    if (reply.failed_receipts.empty()) {
        return;
    }

    // An attempt without a response may be what ended the leases. A late ack and an extension know.
    const Failure failure = lost_leases(reply.failed_receipts, receipts.size());
    const bool is_certain = verdict.verb == Verb::ack || verdict.verb == Verb::extend;
    (is_certain ? failure : retries.final_error(failure)).raise();
}

}  // namespace

Topic::Topic(std::shared_ptr<Session> session, std::string path)
    : session_(std::move(session)), path_(std::move(path)) {}

Accepted Topic::publish(const Event& event) const {
    return store_event(session_->transport, path_, event);
}

std::vector<Accepted> Topic::publish_batch(const std::vector<Event>& events) const {
    return store_events(session_->transport, path_, events);
}

Queue::Queue(std::shared_ptr<Session> session, std::string path)
    : session_(std::move(session)), path_(std::move(path)) {}

Accepted Queue::send(const Event& event) const {
    return store_event(session_->transport, path_, event);
}

std::vector<Accepted> Queue::send_batch(const std::vector<Event>& events) const {
    return store_events(session_->transport, path_, events);
}

std::vector<Message> Queue::receive(const ReceiveOptions& options) const {
    Receive receive;
    receive.max = options.max;
    receive.wait = options.wait;
    receive.lease = options.lease;
    if (options.wait > 0s) {
        receive.attempt = random_uuid();
    }

    Leases leases = plain_leases(session_->transport, path_);
    Retries retries = session_->transport.new_retries(options.wait);
    while (true) {
        Reply reply = leases.receive(receive);
        if (!reply.failure) {
            return std::move(reply.messages);
        }
        if (const MaybeFailure last = retries.wait_after(*reply.failure)) {
            last->raise();
        }
    }
}

void Queue::ack(const Receipts& receipts) const { settle(*session_, path_, {Verb::ack}, receipts); }

void Queue::nack(const Receipts& receipts, const NackOptions& options) const {
    settle(*session_, path_, {Verb::nack, options.reason, options.delay}, receipts);
}

void Queue::reject(const Receipts& receipts, const std::string& reason) const {
    settle(*session_, path_, {Verb::reject, reason}, receipts);
}

void Queue::release(const Receipts& receipts) const {
    settle(*session_, path_, {Verb::release}, receipts);
}

void Queue::extend(const Receipts& receipts, Seconds lease) const {
    settle(*session_, path_, {Verb::extend, "", lease}, receipts);
}

Worker Queue::make_worker(BatchHandler handler, const BatchOptions& options) const {
    return Worker(std::make_unique<Pool>(session_, path_, std::move(handler), options));
}

Client::Client(const ClientOptions& options) : session_(std::make_shared<Session>(options)) {}

Topic Client::topic(const std::string& name) const { return {session_, path_of("topics", name)}; }

Queue Client::queue(const std::string& name) const { return {session_, path_of("queues", name)}; }

Data Client::request(const std::string& method, const std::string& path, const Data& body,
                     const RequestOptions& options) const {
    return call_route(session_->transport, method, path, body, options);
}

void Client::close() const { close(forever); }

void Client::close(Duration limit) const {
    if (is_handler_of(session_->transport)) {
        throw_invalid("close waits for the handlers, so a handler calls Worker::stop instead");
    }

    std::unique_lock lock(session_->mutex);
    session_->is_closing = true;
    for (Pool* pool : session_->running_pools) {
        pool->stop(std::min(pool->grace(), limit / 2));
    }

    const auto have_all_ended = [this] { return session_->running_pools.empty(); };
    session_->pool_ended.wait_for(lock, bounded(limit), have_all_ended);

    session_->transport.close();
    for (Pool* pool : session_->running_pools) {
        pool->wake();
    }
}

}  // namespace millrace
