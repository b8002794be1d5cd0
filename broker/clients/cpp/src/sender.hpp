// Stores events in a topic or queue, which is given by its path.
#pragma once

#include <string>
#include <vector>

#include "millrace/event.hpp"
#include "transport.hpp"

namespace millrace::detail {

Accepted store_event(Transport& transport, const std::string& destination, const Event& event);

std::vector<Accepted> store_events(Transport& transport, const std::string& destination,
                                   const std::vector<Event>& events);

}  // namespace millrace::detail
