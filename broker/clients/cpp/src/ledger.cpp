#include "ledger.hpp"

#include <algorithm>

namespace millrace::detail {

using State = Lease::State;

Receipts receipts_of(const LeaseList& leases) {
    Receipts receipts;
    receipts.reserve(leases.size());
    for (const auto& lease : leases) {
        receipts.push_back(lease->receipt);
    }
    return receipts;
}

std::shared_ptr<Lease> Ledger::open(const std::string& receipt, Time renewed) {
    return leases_.emplace_back(std::make_shared<Lease>(Lease{receipt, renewed, State::held, {}}));
}

void Ledger::settle(const std::shared_ptr<Lease>& lease, const Verdict& verdict) {
    lease->state = State::settling;
    lease->verdict = verdict;
    count_verdict(verdict.verb);
    (verdict.verb == Verb::ack ? acks_ : other_verdicts_).push_back(lease);
}

void Ledger::hand_over(Lease& lease, Verb verb) {
    lease.state = State::settled;
    lease.verdict.verb = verb;
    count_verdict(verb);
}

void Ledger::expire() {
    for (const auto& lease : leases_) {
        if (lease->is_held() && context_.loop.reached(lease->renewed + context_.options.lease)) {
            lose(*lease, "it could not be extended in time");
        }
    }

    const auto is_over = [](const auto& lease) { return !lease->is_open(); };
    leases_.erase(std::remove_if(leases_.begin(), leases_.end(), is_over), leases_.end());
}

void Ledger::send_due(bool does_receive_follow) {
    if (!acks_.empty() && !is_sending_acks_ && !does_receive_follow) {
        send(take_acks(), false, &is_sending_acks_);
    }
    // One request at a time, since more could starve the extensions.
    if (!other_verdicts_.empty() && !is_sending_others_) {
        send(take_next_verdicts(), false, &is_sending_others_);
    }
    extend_if_due();
}

LeaseList Ledger::take_acks() {
    const auto end = acks_.begin() + static_cast<std::ptrdiff_t>(waiting_ack_count());
    LeaseList taken(acks_.begin(), end);
    acks_.erase(acks_.begin(), end);
    return taken;
}

void Ledger::confirm_acks(const LeaseList& acks, const Reply& reply) {
    LeaseList unconfirmed;
    for (const auto& lease : acks) {
        const auto failed = reply.failed_receipts.find(lease->receipt);
        if (!reply.failure && failed == reply.failed_receipts.end()) {
            lease->state = State::settled;
        } else if (!reply.failure && means_lost_lease(failed->second)) {
            lose(*lease, "it ended before the ack");
        } else {
            unconfirmed.push_back(lease);
        }
    }

    if (!unconfirmed.empty()) {
        send(unconfirmed, true, nullptr);
    }
}

std::size_t Ledger::count(State state) const {
    const auto has_state = [state](const auto& lease) { return lease->state == state; };
    return std::count_if(leases_.begin(), leases_.end(), has_state);
}

void Ledger::count_verdict(Verb verb) {
    if (verb == Verb::ack) {
        ++ack_count_;
    } else if (verb == Verb::nack) {
        ++nack_count_;
    } else if (verb == Verb::reject) {
        ++reject_count_;
    }
}

void Ledger::lose(Lease& lease, const std::string& cause) {
    lease.state = State::lost;
    context_.warn("lost a lease: " + cause);
}

LeaseList Ledger::take_next_verdicts() {
    // Releases go first: they share one request, and cost an attempt if a stop gives up.
    const auto is_release = [](const auto& lease) { return lease->verdict.verb == Verb::release; };
    const auto release = std::find_if(other_verdicts_.begin(), other_verdicts_.end(), is_release);
    const auto first = release != other_verdicts_.end() ? release : other_verdicts_.begin();
    const Verdict verdict = (*first)->verdict;

    LeaseList taken;
    LeaseList left;
    for (const auto& lease : other_verdicts_) {
        const bool fits = taken.size() < receipts_max && lease->verdict == verdict;
        (fits ? taken : left).push_back(lease);
    }
    other_verdicts_ = std::move(left);
    return taken;
}

void Ledger::send(const LeaseList& leases, bool is_in_doubt, bool* is_busy) {
    const Verdict verdict = leases.front()->verdict;
    const auto settle = [this, verdict, is_in_doubt, receipts = receipts_of(leases)] {
        Retries retries(Time::max(), context_.ended, is_in_doubt);
        Reply reply = context_.leases.settle(verdict, receipts, retries);
        // An attempt without a response may itself have ended them. Only a late ack can tell.
        if (retries.is_in_doubt() && verdict.verb != Verb::ack) {
            reply.failed_receipts.clear();
        }
        return reply;
    };

    const auto conclude = [this, leases, is_busy, verb = verdict.verb](const Reply& reply) {
        if (is_busy != nullptr) {
            *is_busy = false;
        }
        for (const auto& lease : leases) {
            lease->state = State::settled;
        }

        if (reply.failure) {
            context_.fail(*reply.failure);
        } else if (!reply.failed_receipts.empty()) {
            context_.warn("lost a lease: it ended before the " + name_of(verb));
        }
    };

    if (is_busy != nullptr) {
        *is_busy = true;
    }
    context_.start_request(settle, conclude);
}

// All leases are extended together, as soon as a third of one has passed.
void Ledger::extend_if_due() {
    Loop& loop = context_.loop;
    const Duration interval = Duration(context_.options.lease) / 3;
    const auto is_due = [&](const auto& lease) {
        return lease->is_open() && loop.reached(lease->renewed + interval);
    };
    if (is_extending_ || std::none_of(leases_.begin(), leases_.end(), is_due) ||
        !loop.reached(next_extension_)) {
        return;
    }

    LeaseList oldest;
    std::copy_if(leases_.begin(), leases_.end(), std::back_inserter(oldest),
                 [](const auto& lease) { return lease->is_open(); });
    std::stable_sort(oldest.begin(), oldest.end(), [](const auto& first, const auto& second) {
        return first->renewed < second->renewed;
    });
    oldest.resize(std::min(oldest.size(), receipts_max));

    is_extending_ = true;
    context_.start_request(
        [this, receipts = receipts_of(oldest)] {
            return context_.leases.extend(receipts, context_.options.lease);
        },
        [this, oldest, sent = loop.now()](const Reply& reply) {
            apply_extension(oldest, reply, sent);
        });
}

void Ledger::apply_extension(const LeaseList& leases, const Reply& reply, Time sent) {
    is_extending_ = false;
    if (reply.failure && !reply.failure->is_transient) {
        context_.fail(*reply.failure);
    }

    bool is_complete = true;
    for (const auto& lease : leases) {
        const auto failed = reply.failed_receipts.find(lease->receipt);
        const bool has_failed = failed != reply.failed_receipts.end();
        if (reply.failure || (has_failed && !means_lost_lease(failed->second))) {
            is_complete = false;
        } else if (has_failed && lease->is_held()) {
            lose(*lease, failed->second);
        } else {
            // If it is being settled, that request reports the loss or has caused it.
            lease->renewed = sent;
        }
    }

    extension_failures_ = is_complete ? 0 : extension_failures_ + 1;
    if (!is_complete) {
        const Duration pause_max = Duration(context_.options.lease) / 12;
        next_extension_ = context_.loop.now() + std::min(backoff(extension_failures_), pause_max);
    }
}

}  // namespace millrace::detail
