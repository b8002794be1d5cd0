// What only the workers of C++ have.

#include <atomic>
#include <csignal>
#include <future>
#include <memory>
#include <mutex>
#include <thread>

#include "support.hpp"

using namespace millrace;

namespace {

Queue queue_with(const Client& client, const Strings& ids) {
    Queue queue = client.queue(new_queue(client, R"({"retry_seconds": [600]})"));
    queue.send_batch(events_with_ids(ids));
    return queue;
}

BatchOptions until_empty() {
    BatchOptions options;
    options.until_empty = true;
    options.lease = 600s;
    return options;
}

}  // namespace

TEST(any_exception_nacks_and_the_log_has_its_causes) {
    std::string log;
    std::mutex log_mutex;
    ClientOptions options;
    options.log = [&](LogLevel, const std::string& line) {
        const std::lock_guard lock(log_mutex);
        log += line;
    };

    const auto handle = [](const Message& message) {
        if (message.id == "a1") {
            throw 42;
        }
        try {
            throw std::runtime_error("the disk \xFF is full");
        } catch (const std::exception&) {
            std::throw_with_nested(std::logic_error("cannot save"));
        }
    };
    const Queue queue = queue_with(Client(options), {"a1", "b1"});

    CHECK(queue.worker(handle, until_empty()).run().nacks == 2);
    CHECK(contains(log, "not a std::exception") && contains(log, "cannot save: the disk"));
}

TEST(a_batch_that_fails_in_part_fails_the_handler_that_ignores_its_results) {
    const Client client;
    const Queue output = client.queue(new_queue(client));
    const auto handle = [&](const Message&) {
        std::vector<Event> events(2);
        events[1].extensions["Bad Name"] = "x";
        output.send_batch(events);
    };

    CHECK(queue_with(client, {"a1"}).worker(handle, until_empty()).run().nacks == 1);
}

TEST(verdicts_count_from_other_threads_and_through_futures) {
    const Queue queue = queue_with(Client(), {"a1", "b1"});
    const auto handle = [&](const Message& message) {
        std::async(std::launch::async, [&] {
            if (message.id == "a1") {
                throw Reject("no recipient");
            }
            queue.nack({message.receipt});
        }).get();
    };

    const Counts counts = queue.worker(handle, until_empty()).run();
    CHECK(counts.acks == 0 && counts.nacks == 1 && counts.rejects == 1);
}

TEST(the_hook_gets_the_messages_that_a_batch_has_not_settled_and_may_throw) {
    const Queue queue = queue_with(Client(), {"a1", "b1", "c1"});
    const auto handle = [&](const std::vector<Message>& messages) {
        queue.ack({messages.at(1).receipt});
        throw std::runtime_error("the commit failed");
    };

    Strings reported;
    BatchOptions options = until_empty();
    options.batch_wait = 600s;
    options.narrow = false;
    options.on_error = [&](const Message& message, const std::exception_ptr& error) {
        reported.push_back(message.id);
        std::rethrow_exception(error);
    };

    CHECK(queue.batch_worker(handle, options).run().nacks == 2);
    CHECK(reported == Strings{"a1", "c1"});
}

TEST(a_rejection_names_its_message_by_a_copy_and_through_a_future) {
    const Queue queue = queue_with(Client(), {"a1", "b1", "c1"});
    std::vector<std::size_t> sizes;
    const auto check_row = [](const Message& message) {
        if (message.id == "b1") {
            throw Reject(message, "no total");
        }
    };
    const auto handle = [&](const std::vector<Message>& messages) {
        sizes.push_back(messages.size());
        for (const Message& message : messages) {
            std::async(std::launch::async, check_row, message).get();
        }
    };

    BatchOptions options = until_empty();
    options.batch_wait = 600s;
    const Counts counts = queue.batch_worker(handle, options).run();
    CHECK(counts.acks == 2 && counts.rejects == 1 && sizes == std::vector<std::size_t>{3, 2});
}

TEST(a_send_that_the_handler_has_given_up_on_neither_delays_nor_fails_its_message) {
    ClientOptions patient;
    patient.timeout = 600s;
    const Client client(patient);
    const Queue full = client.queue(new_queue(client, R"({"max_entries": 1})"));
    full.send({});

    std::future<Accepted> report;
    const auto handle = [&](const Message&) {
        report = std::async(std::launch::async, [&] { return full.send({}); });
        report.wait_for(100ms);
    };
    const Counts counts = queue_with(client, {"a1"}).worker(handle, until_empty()).run();
    const bool was_still_sending = report.wait_for(0s) == std::future_status::timeout;
    client.close();

    CHECK(counts.acks == 1 && counts.nacks == 0 && was_still_sending);
    thrown_by<Error>([&] { report.get(); });
}

TEST(an_own_signal_handler_stops_a_worker_through_a_flag_and_a_thread) {
    static std::atomic<bool> was_signalled{false};
    std::signal(SIGUSR1, [](int) { was_signalled = true; });
    const Queue queue = queue_with(Client(), {"a1"});
    Worker worker = queue.worker([](const Message&) { std::raise(SIGUSR1); });
    auto run = std::async(std::launch::async, [&] { return worker.run(); });

    wait_until([] { return was_signalled.load(); });
    worker.stop();
    CHECK(run.get().acks == 1);
    std::signal(SIGUSR1, SIG_DFL);
}

TEST(a_signal_stops_a_worker_gracefully_and_its_handler_is_restored) {
    const Queue queue = queue_with(Client(), {"a1"});
    std::signal(SIGTERM, SIG_IGN);
    Worker worker = queue.worker([](const Message&) { std::raise(SIGTERM); });

    CHECK(worker.run_until_signal().acks == 1);
    CHECK(std::signal(SIGTERM, SIG_DFL) == SIG_IGN);
    thrown_by<InvalidArgument>([&] { worker.run(); });
}

TEST(a_stop_before_the_run_is_not_forgotten) {
    const Queue queue = queue_with(Client(), {"a1"});
    Worker worker = queue.worker([owned = std::make_unique<int>()](const Message&) {});
    worker.stop(std::chrono::milliseconds::max());

    CHECK(worker.run().acks == 0);
    CHECK(drain(queue) == Strings{"a1"});
}

TEST(the_destructor_waits_for_a_handler_that_outlives_the_run) {
    const Queue queue = queue_with(Client(), {"a1"});
    std::promise<void> run_ended;
    bool was_cancelled = false;
    {
        Worker* running = nullptr;
        Worker worker = queue.worker([&](const Message& message) {
            running->stop(0s);
            run_ended.get_future().wait();
            std::this_thread::sleep_for(200ms);
            was_cancelled = message.cancellation.wait_for(600s);
        });
        running = &worker;
        worker.run();
        run_ended.set_value();
    }

    CHECK(was_cancelled);
    CHECK(drain(queue) == Strings{"a1"});
}

TEST(close_is_refused_in_a_handler_and_ends_the_calls_of_other_threads) {
    const Client client;
    const Queue queue = queue_with(client, {"a1"});
    const auto handle = [&](const Message&) {
        thrown_by<InvalidArgument>([&] { client.close(); });
    };
    CHECK(queue.worker(handle, until_empty()).run().acks == 1);

    auto poll = std::async(std::launch::async, [&] {
        while (queue.receive({1, 20s}).empty()) {
        }
    });
    client.close();

    thrown_by<Closed>([&] { poll.get(); });
    thrown_by<Closed>([&] { queue.send({}); });
    thrown_by<Closed>([&] { queue.worker(handle).run(); });
}
