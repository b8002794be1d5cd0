#include "descriptors.hpp"

#include <fcntl.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <mutex>
#include <vector>

namespace millrace::detail {
namespace {

// A new descriptor has the lowest free number, so few below it can have been closed since.
constexpr int free_numbers_max = 256;
// Other traffic can coincide with one written byte, but hardly with each of several.
constexpr int probes_min = 3;
constexpr int probes_max = 16;

struct Queues {
    int descriptor = -1;
    int unread = 0;
    int unsent = 0;
};

Queues queues_of(int descriptor) {
    Queues queues{descriptor};
    ioctl(descriptor, FIONREAD, &queues.unread);
    ioctl(descriptor, TIOCOUTQ, &queues.unsent);
    return queues;
}

/// Apart from the standard streams.
std::vector<int> inheritable_descriptors() {
    std::vector<int> descriptors;
    int free_numbers = 0;
    for (int number = STDERR_FILENO + 1; free_numbers < free_numbers_max; ++number) {
        const int flags = fcntl(number, F_GETFD);
        if (flags < 0) {
            ++free_numbers;
        } else if ((flags & FD_CLOEXEC) == 0) {
            descriptors.push_back(number);
        }
    }
    return descriptors;
}

/// Those of the candidates whose queues grow when a byte is written.
std::vector<int> probe(const std::vector<int>& candidates,
                       const std::function<void()>& write_byte) {
    std::vector<Queues> earlier(candidates.size());
    std::transform(candidates.begin(), candidates.end(), earlier.begin(), queues_of);
    write_byte();

    std::vector<int> grown;
    for (const Queues& before : earlier) {
        const Queues after = queues_of(before.descriptor);
        if (after.unread == before.unread + 1 || after.unsent > before.unsent) {
            grown.push_back(before.descriptor);
        }
    }
    return grown;
}

/// Returns its argument, which may be the -1 of a failed call.
int close_on_exec(int descriptor) {
    if (descriptor >= 0) {
        fcntl(descriptor, F_SETFD, FD_CLOEXEC);
    }
    return descriptor;
}

bool is_unix_socket(int descriptor) {
    sockaddr_storage address{};
    socklen_t size = sizeof address;
    return getsockname(descriptor, reinterpret_cast<sockaddr*>(&address), &size) == 0 &&
           address.ss_family == AF_UNIX;
}

/// Both ends of a pipe have the same inode.
void protect_ends_of(const struct stat& pipe) {
    for (const int descriptor : inheritable_descriptors()) {
        struct stat file {};
        if (fstat(descriptor, &file) == 0 && file.st_dev == pipe.st_dev &&
            file.st_ino == pipe.st_ino) {
            close_on_exec(descriptor);
        }
    }
}

}  // namespace

#ifdef SOCK_CLOEXEC
int open_socket(int family, int type, int protocol) {
    return socket(family, type | SOCK_CLOEXEC, protocol);
}

int accept_socket(int listener) { return accept4(listener, nullptr, nullptr, SOCK_CLOEXEC); }
#else
int open_socket(int family, int type, int protocol) {
    return close_on_exec(socket(family, type, protocol));
}

int accept_socket(int listener) { return close_on_exec(accept(listener, nullptr, nullptr)); }
#endif

bool is_inheritable(int descriptor) { return (fcntl(descriptor, F_GETFD) & FD_CLOEXEC) == 0; }

void protect_pair(const std::function<void()>& write_byte) {
    // Two searches at once would see each other's bytes.
    static std::mutex mutex;
    const std::lock_guard lock(mutex);

    std::vector<int> candidates = inheritable_descriptors();
    for (int probes = 1; probes <= probes_max && candidates.size() >= 2; ++probes) {
        candidates = probe(candidates, write_byte);

        // In doubt nothing changes, since a child may need a descriptor of the application.
        if (probes >= probes_min && candidates.size() == 2) {
            std::for_each(candidates.begin(), candidates.end(), close_on_exec);
            return;
        }
    }
}

void protect_with_peer(int descriptor) {
    struct stat file {};
    if (is_unix_socket(descriptor)) {
        protect_pair([descriptor] { send(descriptor, "", 1, MSG_DONTWAIT | MSG_NOSIGNAL); });
    } else if (fstat(descriptor, &file) == 0 && S_ISFIFO(file.st_mode)) {
        protect_ends_of(file);
    }
    close_on_exec(descriptor);
}

}  // namespace millrace::detail
