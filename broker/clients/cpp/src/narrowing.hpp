#pragma once

#include <cstddef>
#include <utility>
#include <vector>

namespace millrace::detail {

/// Positions in a batch, in ascending order.
using Part = std::vector<std::size_t>;

/// The parts of a failed batch that the handler has yet to get again.
class Narrowing {
public:
    /// So many failed calls in a row suggest an outage, in which further calls would fail too.
    static constexpr int failures_max = 30;

    /// Whether one more failure ends the narrowing.
    bool is_last_chance() const { return failures_in_a_row_ >= failures_max; }
    void count_failure() { ++failures_in_a_row_; }
    void count_success() { failures_in_a_row_ = 0; }

    void repeat(Part part) { parts_.push_back(std::move(part)); }

    void halve(const Part& part) {
        const auto middle = part.begin() + static_cast<std::ptrdiff_t>((part.size() + 1) / 2);
        parts_.emplace_back(middle, part.end());
        parts_.emplace_back(part.begin(), middle);
    }

    bool has_parts() const { return !parts_.empty(); }

    Part take_part() {
        Part part = std::move(parts_.back());
        parts_.pop_back();
        return part;
    }

private:
    /// The next one is the last.
    std::vector<Part> parts_;
    int failures_in_a_row_ = 0;
};

}  // namespace millrace::detail
