#include "nodes.hpp"

#include "encoding.hpp"

namespace millrace::detail {
namespace {

constexpr std::size_t destinations_max = 1000;
constexpr Duration lookup_interval = 30s;
// A hint may name a leader that is dead, or that this client cannot reach.
constexpr Duration avoidance = 10s;

/// The path of the topic or queue that a request is for, or nothing.
std::string destination_of(const std::string& path) {
    for (const std::string_view prefix : {"/v1/topics/", "/v1/queues/"}) {
        if (starts_with(path, prefix)) {
            return path.substr(0, path.find_first_of("/?", prefix.size()));
        }
    }
    return {};
}

}  // namespace

Nodes::Nodes(std::size_t count, bool follows_leader)
    : follows_leader_(follows_leader && count > 1), nodes_(count), current_(random_below(count)) {}

std::size_t Nodes::choose(const std::string& path) {
    const std::lock_guard lock(mutex_);
    const auto leader = leader_by_destination_.find(destination_of(path));
    if (leader == leader_by_destination_.end()) {
        return current_;
    }
    return find(leader->second).value_or(current_);
}

void Nodes::note_failure(std::size_t index) {
    const std::lock_guard lock(mutex_);
    Node& node = nodes_[index];
    node.number.clear();
    node.next_lookup = std::max(node.next_lookup, Clock::now() + avoidance);

    if (current_ == index) {
        current_ = (index + 1) % nodes_.size();
    }
}

std::vector<std::size_t> Nodes::note_leader(std::size_t index, const std::string& path,
                                            const std::string& leader) {
    const std::string destination = destination_of(path);
    if (!follows_leader_ || leader.empty() || destination.empty()) {
        return {};
    }

    const std::lock_guard lock(mutex_);
    if (leader_by_destination_.size() > destinations_max) {
        leader_by_destination_.clear();
    }
    leader_by_destination_[destination] = leader;

    // A node never hints at itself.
    if (nodes_[index].number == leader) {
        nodes_[index].is_balancer = true;
    }
    if (find(leader)) {
        return {};
    }

    std::vector<std::size_t> unknown;
    for (std::size_t candidate = 0; candidate < nodes_.size(); ++candidate) {
        Node& node = nodes_[candidate];
        if (node.number.empty() && !node.is_balancer && Clock::now() >= node.next_lookup) {
            node.next_lookup = Clock::now() + lookup_interval;
            unknown.push_back(candidate);
        }
    }
    return unknown;
}

void Nodes::identify(std::size_t index, const std::string& number) {
    const std::lock_guard lock(mutex_);
    nodes_[index].number = number;
}

std::optional<std::size_t> Nodes::find(const std::string& number) const {
    for (std::size_t index = 0; index < nodes_.size(); ++index) {
        if (nodes_[index].number == number && !nodes_[index].is_balancer) {
            return index;
        }
    }
    return std::nullopt;
}

}  // namespace millrace::detail
