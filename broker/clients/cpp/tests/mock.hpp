#pragma once

#include <arpa/inet.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <mutex>
#include <thread>

#include "support.hpp"

/// Listens on a free local port, and makes that the only URL of the options.
inline int listen_locally(millrace::ClientOptions& options) {
    const int listener = socket(AF_INET, SOCK_STREAM, 0);
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    socklen_t size = sizeof address;
    CHECK(bind(listener, reinterpret_cast<sockaddr*>(&address), size) == 0);
    CHECK(getsockname(listener, reinterpret_cast<sockaddr*>(&address), &size) == 0);
    CHECK(listen(listener, 8) == 0);

    options.urls = {"http://127.0.0.1:" + std::to_string(ntohs(address.sin_port))};
    return listener;
}

/// A server on a free local port that gives prepared responses, one for each connection.
class Mock {
public:
    struct Request {
        std::string target;
        std::string idempotency_key;
        std::string body;
    };

    /// Closes the connection without a response.
    static inline const std::string dropped;

    static std::string response(int status, const std::string& body) {
        return "HTTP/1.1 " + std::to_string(status) + " -\r\nconnection: close\r\n" +
               "content-length: " + std::to_string(body.size()) + "\r\n\r\n" + body;
    }

    explicit Mock(const Strings& responses) : listener_(listen_locally(options_)) {
        server_ = std::thread([this, responses] { serve(responses); });
    }

    ~Mock() {
        shutdown(listener_, SHUT_RDWR);
        server_.join();
        close(listener_);
    }

    millrace::Queue queue() const { return millrace::Client(options_).queue("q"); }

    std::vector<Request> requests() {
        const std::lock_guard lock(mutex_);
        return requests_;
    }

private:
    static std::string between(const std::string& text, const std::string& start, char end) {
        const std::size_t begin = text.find(start) + start.size();
        return text.substr(begin, text.find(end, begin) - begin);
    }

    /// Reads a batch of events, which ends with the array of its body.
    static Request read_request(int connection) {
        std::string text;
        std::array<char, 4096> buffer{};
        while (text.empty() || text.back() != ']') {
            const ssize_t count = read(connection, buffer.data(), buffer.size());
            CHECK(count > 0);
            text.append(buffer.data(), count);
        }
        return {between(text, "POST ", ' '), between(text, "idempotency-key: ", '\r'),
                text.substr(text.find("\r\n\r\n") + 4)};
    }

    void serve(const Strings& responses) {
        for (const std::string& text : responses) {
            const int connection = accept(listener_, nullptr, nullptr);
            if (connection < 0) {
                return;
            }

            const std::lock_guard lock(mutex_);
            requests_.push_back(read_request(connection));
            send(connection, text.data(), text.size(), MSG_NOSIGNAL);
            close(connection);
        }
    }

    millrace::ClientOptions options_;
    const int listener_;
    std::mutex mutex_;
    std::vector<Request> requests_;
    std::thread server_;
};
