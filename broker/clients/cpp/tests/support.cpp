#include "support.hpp"

#include <unistd.h>

#include <cstdio>
#include <thread>

namespace {

std::vector<std::pair<const char*, void (*)()>>& tests() {
    static std::vector<std::pair<const char*, void (*)()>> list;
    return list;
}

}  // namespace

bool add_test(const char* name, void (*test)()) {
    tests().emplace_back(name, test);
    return true;
}

void check(bool holds, const char* condition, int line) {
    if (!holds) {
        throw std::logic_error("line " + std::to_string(line) + ": " + condition);
    }
}

bool contains(const std::string& text, const std::string& part) {
    return text.find(part) != std::string::npos;
}

void wait_until(const std::function<bool()>& condition) {
    const auto deadline = std::chrono::steady_clock::now() + 2min;
    while (!condition()) {
        CHECK(std::chrono::steady_clock::now() < deadline);
        std::this_thread::sleep_for(50ms);
    }
}

std::string new_queue(const millrace::Client& client, const std::string& config) {
    static int count = 0;
    std::string name = "cpp-" + std::to_string(getpid()) + "-" + std::to_string(++count);
    client.request("PUT", "/v1/queues/" + name, millrace::Data::encoded_json(config));
    return name;
}

std::vector<millrace::Event> events_with_ids(const Strings& ids) {
    std::vector<millrace::Event> events;
    for (const std::string& id : ids) {
        millrace::Event& event = events.emplace_back();
        event.id = id;
        event.key = id.substr(0, 1);
        event.extensions["deduplicationid"] = id;
    }
    return events;
}

Strings drain(const millrace::Queue& queue) {
    Strings ids;
    while (true) {
        Strings receipts;
        for (const millrace::Message& message : queue.receive({1000, 0s, 600s})) {
            ids.push_back(message.id);
            receipts.push_back(message.receipt);
        }

        if (receipts.empty()) {
            return ids;
        }
        queue.ack(receipts);
    }
}

int main() {
    int status = 0;
    for (const auto& [name, test] : tests()) {
        try {
            test();
            std::printf("passed %s\n", name);
        } catch (const std::exception& error) {
            std::printf("FAILED %s: %s\n", name, error.what());
            status = 1;
        }
        std::fflush(stdout);
    }
    return status;
}
