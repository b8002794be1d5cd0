// A name server that never answers. These tests need root, or user namespaces.

#include <arpa/inet.h>
#include <net/if.h>
#include <sched.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/socket.h>

#include <filesystem>
#include <fstream>
#include <future>

#include "children.hpp"

using namespace millrace;

namespace {

/// Gives this process its own mounts, and a network with nothing but loopback.
void isolate() {
    const int user = geteuid() == 0 ? 0 : CLONE_NEWUSER;
    if (unshare(user | CLONE_NEWNS | CLONE_NEWNET) != 0) {
        throw std::runtime_error("cannot create namespaces; run as root, or allow user namespaces");
    }
    CHECK(mount("none", "/", nullptr, MS_REC | MS_PRIVATE, nullptr) == 0);

    ifreq loopback{};
    std::string("lo").copy(loopback.ifr_name, IFNAMSIZ - 1);
    loopback.ifr_flags = IFF_UP;
    const int control = socket(AF_INET, SOCK_DGRAM, 0);
    CHECK(ioctl(control, SIOCSIFFLAGS, &loopback) == 0);
    close(control);
}

void mount_over(const char* path, const std::string& content) {
    const auto file = std::filesystem::temp_directory_path() / ("etc-" + std::to_string(getpid()));
    std::ofstream(file) << content;
    const int result = mount(file.c_str(), path, nullptr, MS_BIND, nullptr);
    std::filesystem::remove(file);
    CHECK(result == 0);
}

/// Makes it the only source of names, for which a lookup waits minutes. Returns its socket.
int start_silent_name_server() {
    isolate();
    mount_over("/etc/resolv.conf", "nameserver 127.0.0.1\noptions timeout:30 attempts:5\n");
    mount_over("/etc/nsswitch.conf", "hosts: dns\n");
    if (std::filesystem::exists("/var/run/nscd")) {
        CHECK(mount("none", "/var/run/nscd", "tmpfs", 0, nullptr) == 0);
    }

    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_port = htons(53);
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    const int server = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    CHECK(bind(server, reinterpret_cast<sockaddr*>(&address), sizeof address) == 0);
    return server;
}

/// Waits for a query, and returns the port that it came from.
sockaddr_in await_query(int server) {
    sockaddr_in sender{};
    socklen_t size = sizeof sender;
    char byte = 0;
    CHECK(recvfrom(server, &byte, 1, 0, reinterpret_cast<sockaddr*>(&sender), &size) == 1);
    return sender;
}

/// Whether the lookup that sent a query still has its port, and so waits for the answer.
bool is_still_waiting(sockaddr_in sender) {
    const int probe = socket(AF_INET, SOCK_DGRAM, 0);
    const bool is_taken = bind(probe, reinterpret_cast<sockaddr*>(&sender), sizeof sender) != 0;
    close(probe);
    return is_taken;
}

Queue queue_behind_a_name(std::chrono::seconds timeout) {
    ClientOptions options;
    options.urls = {"http://broker.test:7440"};
    options.timeout = timeout;
    return Client(options).queue("q");
}

}  // namespace

TEST(a_timeout_does_not_wait_for_the_name_server) {
    in_a_child([] {
        const int server = start_silent_name_server();
        thrown_by<Unavailable>([] { queue_behind_a_name(2s).send({}); });
        CHECK(is_still_waiting(await_query(server)));
    });
}

TEST(a_stop_does_not_wait_for_the_name_server) {
    in_a_child([] {
        const int server = start_silent_name_server();
        sockaddr_in sender{};
        {
            Worker worker = queue_behind_a_name(60s).worker([](const Message&) {});
            auto run = std::async(std::launch::async, [&] { worker.run(); });
            sender = await_query(server);
            worker.stop();
            run.get();
        }
        CHECK(is_still_waiting(sender));
    });
}

TEST(a_program_inherits_no_descriptor_of_a_lookup) {
    in_a_child([] {
        const int server = start_silent_name_server();
        const int expected = descriptors_of_a_program();

        thrown_by<Unavailable>([] { queue_behind_a_name(2s).send({}); });
        CHECK(descriptors_of_a_program() == expected);
        CHECK(is_still_waiting(await_query(server)));
    });
}
