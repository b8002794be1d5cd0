#pragma once

#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "clock.hpp"

namespace millrace::detail {

/// Chooses the URL for a request, by its index: the destination's leader, or else the current one.
class Nodes {
public:
    Nodes(std::size_t count, bool follows_leader);

    std::size_t choose(const std::string& path);
    /// Moves on, and prefers this URL again only after it has answered a lookup.
    void note_failure(std::size_t index);
    /// Takes the `Millrace-Leader` of a response, and returns the URLs whose numbers to look up.
    std::vector<std::size_t> note_leader(std::size_t index, const std::string& path,
                                         const std::string& leader);
    void identify(std::size_t index, const std::string& number);

private:
    struct Node {
        /// Empty if it is unknown.
        std::string number;
        Time next_lookup;
        bool is_balancer = false;
    };

    std::optional<std::size_t> find(const std::string& number) const;

    bool follows_leader_;
    std::mutex mutex_;
    std::vector<Node> nodes_;
    std::size_t current_;
    std::map<std::string, std::string> leader_by_destination_;
};

}  // namespace millrace::detail
