#pragma once

#include <arpa/inet.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <optional>

#include "descriptors.hpp"

namespace millrace::detail {

/// A free loopback port that takes one connection, and neither reads nor writes.
class SilentPeer {
public:
    SilentPeer() : listener_(open_socket(AF_INET, SOCK_STREAM, 0)) {
        sockaddr_in address{};
        address.sin_family = AF_INET;
        address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
        auto* generic = reinterpret_cast<sockaddr*>(&address);
        socklen_t size = sizeof address;

        if (bind(listener_, generic, size) == 0 && listen(listener_, 1) == 0 &&
            fcntl(listener_, F_SETFL, O_NONBLOCK) == 0 &&
            getsockname(listener_, generic, &size) == 0) {
            port_ = ntohs(address.sin_port);
        }
    }

    SilentPeer(const SilentPeer&) = delete;
    SilentPeer& operator=(const SilentPeer&) = delete;

    ~SilentPeer() {
        for (const int descriptor : {connection_, listener_}) {
            if (descriptor >= 0) {
                close(descriptor);
            }
        }
    }

    /// Nothing if it cannot listen.
    std::optional<int> port() const { return port_; }

    /// Ends its side of the connection, if that has arrived.
    void hang_up() {
        if (connection_ >= 0) {
            return;
        }

        connection_ = accept_socket(listener_);
        if (connection_ >= 0) {
            shutdown(connection_, SHUT_WR);
        }
    }

private:
    const int listener_;
    int connection_ = -1;
    std::optional<int> port_;
};

}  // namespace millrace::detail
