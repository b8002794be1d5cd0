#pragma once

#include <sys/wait.h>
#include <unistd.h>

#include <cstdio>

#include "support.hpp"

/// The number of descriptors that a program has if this process starts it now.
inline int descriptors_of_a_program() {
    std::FILE* output = popen("ls /proc/self/fd", "r");
    CHECK(output != nullptr);

    int lines = 0;
    for (int symbol = std::fgetc(output); symbol != EOF; symbol = std::fgetc(output)) {
        lines += symbol == '\n' ? 1 : 0;
    }
    CHECK(pclose(output) == 0);
    return lines;
}

/// Runs a test in a copy of this process, which must have no other threads.
inline void in_a_child(void (*test)()) {
    const pid_t child = fork();
    if (child == 0) {
        try {
            test();
            _exit(0);
        } catch (const std::exception& error) {
            std::fprintf(stderr, "in the child: %s\n", error.what());
            _exit(1);
        }
    }

    int status = -1;
    CHECK(child > 0 && waitpid(child, &status, 0) == child && status == 0);
}
