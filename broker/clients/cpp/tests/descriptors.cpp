// What the library keeps open, and what a child process gets of it.

#include <fcntl.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/stat.h>

#include <array>
#include <csignal>
#include <filesystem>
#include <future>

#include "children.hpp"
#include "mock.hpp"

using namespace millrace;

namespace {

std::size_t open_descriptors() {
    return std::distance(std::filesystem::directory_iterator("/proc/self/fd"), {});
}

/// Leaves the client with this many idle connections.
void poll_at_once(const Queue& queue, int threads) {
    std::vector<std::future<void>> polls;
    for (int number = 0; number < threads; ++number) {
        polls.push_back(std::async(std::launch::async, [&] { (void)queue.receive({1, 2s}); }));
    }
    for (std::future<void>& poll : polls) {
        poll.get();
    }
}

}  // namespace

TEST(a_program_inherits_no_descriptor_of_a_connection_but_those_of_the_application) {
    std::array<int, 2> own_pair{};
    CHECK(socketpair(AF_UNIX, SOCK_STREAM, 0, own_pair.data()) == 0);
    const int expected = descriptors_of_a_program();

    const Client client;
    const Queue queue = client.queue(new_queue(client));
    poll_at_once(queue, 32);
    CHECK(descriptors_of_a_program() == expected);

    close(own_pair[0]);
    close(own_pair[1]);
}

TEST(a_program_does_not_inherit_a_file_that_is_being_read) {
    const int expected = descriptors_of_a_program();
    ClientOptions options;
    options.urls = {"https" + default_urls().at(0).substr(4)};
    options.ca_file = std::filesystem::temp_directory_path() / ("ca-" + std::to_string(getpid()));
    CHECK(mkfifo(options.ca_file.c_str(), 0600) == 0);
    auto loading = std::async(std::launch::async, [&] { return Client(options); });

    // Once it has taken a byte, the client has the file open, and waits for the rest.
    const int writer = open(options.ca_file.c_str(), O_WRONLY | O_CLOEXEC);
    CHECK(write(writer, "x", 1) == 1);
    wait_until([&] {
        int unread = 0;
        return ioctl(writer, FIONREAD, &unread) == 0 && unread == 0;
    });
    const int inherited = descriptors_of_a_program();

    close(writer);
    unlink(options.ca_file.c_str());
    thrown_by<CertificateError>([&] { loading.get(); });
    CHECK(inherited == expected);
}

TEST(a_forked_child_does_not_keep_an_abandoned_request_alive) {
    ClientOptions options;
    const int listener = listen_locally(options);
    const Client client(options);
    auto poll = std::async(std::launch::async, [&] { return client.queue("q").receive({1, 20s}); });
    const int connection = accept(listener, nullptr, nullptr);
    std::array<char, 4096> buffer{};
    CHECK(read(connection, buffer.data(), buffer.size()) > 0);

    const pid_t child = fork();
    if (child == 0) {
        sleep(120);
        _exit(0);
    }
    CHECK(child > 0);
    client.close();
    while (read(connection, buffer.data(), buffer.size()) > 0) {
    }

    // The connection has ended while the child still has its copy.
    kill(child, SIGKILL);
    int status = 0;
    waitpid(child, &status, 0);
    close(connection);
    close(listener);
    CHECK(WIFSIGNALED(status));
}

TEST(the_connections_of_a_burst_are_closed_when_later_calls_do_not_need_them) {
    const Client client;
    const Queue queue = client.queue(new_queue(client));
    const std::size_t with_one_connection = open_descriptors();

    poll_at_once(queue, 16);
    CHECK(open_descriptors() > with_one_connection);
    wait_until([&] { return drain(queue).empty() && open_descriptors() <= with_one_connection; });
}
