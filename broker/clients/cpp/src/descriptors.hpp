// Keeps the library's descriptors from the programs that the application starts.
#pragma once

#include <functional>

namespace millrace::detail {

/// Like `socket`, but it is closed on `exec`.
int open_socket(int family, int type, int protocol);
/// Like `accept`, but it is closed on `exec`.
int accept_socket(int listener);

bool is_inheritable(int descriptor);

/// Closes both ends of a new socket pair or pipe on `exec`. Their numbers are unknown, so it finds
/// them by watching where the bytes arrive that `write_byte` sends.
void protect_pair(const std::function<void()>& write_byte);
/// Closes a descriptor on `exec`, and also its peer if it belongs to a new socket pair or pipe.
void protect_with_peer(int descriptor);

}  // namespace millrace::detail
