// The C++ driver of the conformance suite. ../../README.md has the protocol.

#include <cstdlib>
#include <future>
#include <iostream>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <thread>

#include "protocol.hpp"

namespace {

using millrace::Client;
using millrace::Message;
using nlohmann::json;
using protocol::describe;
using protocol::take;
using std::chrono::seconds;

void write_line(const json& line) {
    static std::mutex mutex;
    const std::string text = line.dump();
    const std::lock_guard lock(mutex);
    std::cout << text << std::endl;
}

/// Answers a command with the result or the error of an action.
void reply(const json& command, const std::function<json()>& action) {
    try {
        write_line({{"ref", command["ref"]}, {"ok", action()}});
    } catch (const millrace::Error& error) {
        write_line({{"ref", command["ref"]}, {"error", describe(error)}});
    }
}

json publish(const Client& client, const json& command) {
    const millrace::Event event = protocol::event(command["event"]);
    if (command.contains("topic")) {
        return describe(client.topic(command["topic"]).publish(event));
    }
    return describe(client.queue(command["queue"]).send(event));
}

void settle(const millrace::Queue& queue, const json& command) {
    const std::string op = command["op"];
    const std::vector<std::string> receipts = command["receipts"];
    millrace::NackOptions options;
    take<std::string>(command, "reason", options.reason);
    take<seconds>(command, "delay", options.delay);

    if (op == "ack") {
        queue.ack(receipts);
    } else if (op == "nack") {
        queue.nack(receipts, options);
    } else if (op == "reject") {
        queue.reject(receipts, options.reason);
    } else if (op == "release") {
        queue.release(receipts);
    } else {
        queue.extend(receipts, seconds(command["lease"].get<int>()));
    }
}

json receive(const Client& client, const json& command) {
    millrace::ReceiveOptions options;
    take<int>(command, "max", options.max);
    take<seconds>(command, "wait", options.wait);
    take<seconds>(command, "lease", options.lease);
    return describe(client.queue(command["queue"]).receive(options));
}

json request(const Client& client, const json& command) {
    millrace::RequestOptions options;
    take<bool>(command, "idempotent", options.idempotent);
    take<seconds>(command, "wait", options.wait);
    if (command.contains("header")) {
        const std::string header = command["header"];
        const std::size_t colon = header.find(": ");
        options.headers[header.substr(0, colon)] = header.substr(colon + 2);
    }

    millrace::Data body;
    if (command.contains("body")) {
        body = millrace::Data::json(command["body"]);
    }
    return client.request(command["method"], command["path"], body, options).parse();
}

/// Makes a call that may block.
json call(const Client& client, const json& command) {
    const std::string op = command["op"];
    if (op == "receive") {
        return receive(client, command);
    }
    if (op == "request") {
        return request(client, command);
    }

    if (op != "close") {
        settle(client.queue(command["queue"]), command);
    } else if (command.contains("limit")) {
        client.close(seconds(command["limit"].get<int>()));
    } else {
        client.close();
    }
    return nullptr;
}

/// The running calls of all handlers.
class Calls {
public:
    /// Announces a call, and returns the command that finishes it.
    json await_finish(json announcement, const millrace::Cancellation& cancellation) {
        std::future<json> finish;
        {
            const std::lock_guard lock(mutex_);
            const int number = ++count_;
            finish = finishes_[number].get_future();
            uncancelled_[number] = cancellation;
            announcement["call"] = number;
            write_line(announcement);
        }
        return finish.get();
    }

    void finish(const json& command) {
        const std::lock_guard lock(mutex_);
        const int number = command["call"];
        uncancelled_.erase(number);
        if (auto call = finishes_.extract(number)) {
            call.mapped().set_value(command);
        }
    }

    void report_cancellations() {
        const std::lock_guard lock(mutex_);
        for (auto call = uncancelled_.begin(); call != uncancelled_.end();) {
            if (call->second.requested()) {
                write_line({{"cancelled", call->first}});
                call = uncancelled_.erase(call);
            } else {
                ++call;
            }
        }
    }

private:
    std::mutex mutex_;
    int count_ = 0;
    std::map<int, std::promise<json>> finishes_;
    std::map<int, millrace::Cancellation> uncancelled_;
};

void take_steps(const Client& client, const millrace::Queue& queue, const json& steps) {
    for (const json& step : steps) {
        try {
            if (step["op"] == "publish") {
                publish(client, step);
            } else {
                settle(queue, step);
            }
        } catch (const millrace::Error&) {
            if (!step.value("look", false)) {
                throw;
            }
        }
    }
}

millrace::Reject rejection(const json& finish, const std::vector<Message>& messages) {
    const std::string reason = finish.value("reason", "");
    for (const Message& message : messages) {
        if (finish.contains("names") && finish["names"] == message.id) {
            return {message, reason};
        }
    }
    return millrace::Reject(reason);
}

void end_call(const json& finish, const std::vector<Message>& messages) {
    const std::string outcome = finish["outcome"];
    const std::string reason = finish.value("reason", "");
    try {
        if (outcome == "fail") {
            throw std::runtime_error(reason);
        }
        if (outcome == "retry" && finish.contains("delay")) {
            throw millrace::Retry(seconds(finish["delay"].get<int>()), reason);
        }
        if (outcome == "retry") {
            throw millrace::Retry(reason);
        }
        if (outcome == "reject") {
            throw rejection(finish, messages);
        }
    } catch (const std::exception&) {
        if (finish.value("wrapped", false)) {
            std::throw_with_nested(std::runtime_error("a subtask failed"));
        }
        throw;
    }
}

void report_failure(const Message& message, const std::exception_ptr& error) {
    try {
        std::rethrow_exception(error);
    } catch (const std::exception& exception) {
        write_line({{"failure", exception.what()}, {"id", message.id}});
    }
}

class Driver {
public:
    void execute(const json& command) {
        const std::string op = command["op"];
        if (op == "publish") {
            publish_in_turn(command);
        } else if (op == "work") {
            work(command);
        } else if (command.contains("queue") || op == "request" || op == "close") {
            std::thread([client = *client_, command] {
                reply(command, [&] { return call(client, command); });
            }).detach();
        } else {
            reply(command, [&] { return control(op, command); });
        }
    }

    void report_cancellations() { calls_.report_cancellations(); }

private:
    /// The events of one destination and key are published one after the other.
    void publish_in_turn(const json& command) {
        const std::string lane = command.value("topic", "") + "/" + command.value("queue", "") +
                                 "/" + command["event"].value("key", "");
        std::thread& latest = publishers_[lane];

        latest = std::thread([client = *client_, command, previous = std::move(latest)]() mutable {
            if (previous.joinable()) {
                previous.join();
            }
            reply(command, [&] { return publish(client, command); });
        });
    }

    millrace::Worker make_worker(const json& command) {
        const millrace::Queue queue = client_->queue(command["queue"]);
        millrace::BatchOptions options = protocol::worker_options(command);
        if (command.value("on_error", false)) {
            options.on_error = report_failure;
        }

        const Client client = *client_;
        const auto handle = [this, client, queue](json announcement,
                                                  const std::vector<Message>& messages) {
            const json finish =
                calls_.await_finish(std::move(announcement), messages.front().cancellation);
            take_steps(client, queue, finish.value("steps", json::array()));
            end_call(finish, messages);
        };
        const auto handle_one = [handle](const Message& message) {
            handle({{"message", describe(message)}}, {message});
        };
        const auto handle_batch = [handle](const std::vector<Message>& messages) {
            handle({{"messages", describe(messages)}}, messages);
        };

        if (command.contains("batch_max")) {
            return queue.batch_worker(handle_batch, options);
        }
        return queue.worker(handle_one, options);
    }

    void work(const json& command) {
        try {
            worker_ = std::make_shared<millrace::Worker>(make_worker(command));
        } catch (const millrace::Error& error) {
            write_line({{"ref", command["ref"]}, {"error", describe(error)}});
            return;
        }

        // The thread keeps its worker, whose destructor may wait for a handler.
        std::thread([worker = worker_, command] {
            reply(command, [&] {
                worker->run();
                return nullptr;
            });
        }).detach();
    }

    /// Makes a call that returns at once.
    json control(const std::string& op, const json& command) {
        if (op == "status") {
            return {{"running", worker_->running()},
                    {"connected", worker_->connected()},
                    {"paused", worker_->paused()}};
        }
        if (op == "counts") {
            const millrace::Counts counts = worker_->counts();
            return {{"acks", counts.acks}, {"nacks", counts.nacks}, {"rejects", counts.rejects}};
        }

        if (op == "connect") {
            client_ = Client(protocol::client_options(command));
        } else if (op == "finish") {
            calls_.finish(command);
        } else if (op == "pause") {
            worker_->pause();
        } else if (op == "resume") {
            worker_->resume();
        } else if (op == "stop" && command.contains("grace")) {
            worker_->stop(seconds(command["grace"].get<int>()));
        } else if (op == "stop") {
            worker_->stop();
        } else if (op != "ping") {
            throw std::logic_error("the library has no " + op);
        }
        return nullptr;
    }

    std::optional<Client> client_;
    std::shared_ptr<millrace::Worker> worker_;
    std::map<std::string, std::thread> publishers_;
    Calls calls_;
};

}  // namespace

int main() {
    // Reading must not flush the output, which other threads write.
    std::cin.tie(nullptr);
    Driver driver;

    std::thread([&driver] {
        while (true) {
            std::this_thread::sleep_for(std::chrono::milliseconds(50));
            driver.report_cancellations();
        }
    }).detach();

    for (std::string line; std::getline(std::cin, line);) {
        driver.execute(json::parse(line));
    }
    // Calls may still be blocked.
    std::_Exit(0);
}
