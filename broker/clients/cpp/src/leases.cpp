#include "leases.hpp"

#include "event.hpp"
#include "json.hpp"

namespace millrace::detail {
namespace {

constexpr std::size_t reason_bytes_max = 256;

/// Cuts a reason between characters, since the broker refuses a longer one.
std::string shorten(const std::string& reason) {
    std::string text = repair_utf8(reason);
    std::size_t size = std::min(text.size(), reason_bytes_max);
    while (size < text.size() && (static_cast<unsigned char>(text[size]) & 0xC0) == 0x80) {
        --size;
    }

    text.resize(size);
    return text;
}

Reply read_reply(const Response& response) {
    Reply reply;
    reply.failure = response.failure;
    if (reply.failure) {
        return reply;
    }

    for (const auto& [name, list] : JsonView(response.body).members()) {
        for (const JsonView& item : list.elements()) {
            if (name == "messages") {
                reply.messages.push_back(decode_message(item));
            } else if (name == "failed") {
                reply.failed_receipts[item["receipt"].string()] = item["code"].string();
            }
        }
    }
    return reply;
}

/// Notes the lost leases in `lost` and the other failed receipts in `again`. Returns why those
/// others have failed.
MaybeFailure sort_failed(const ReceiptCodes& failed, ReceiptCodes& lost, Receipts& again) {
    MaybeFailure failure;
    for (const auto& [receipt, code] : failed) {
        if (means_lost_lease(code)) {
            lost[receipt] = code;
            continue;
        }

        again.push_back(receipt);
        if (!failure || code == "outcome_unknown") {
            failure = Failure(Kind::unavailable, "some messages are unavailable");
            failure->code = code;
            failure->is_in_doubt = code == "outcome_unknown";
        }
    }
    return failure;
}

}  // namespace

bool means_lost_lease(const std::string& code) {
    return code == "receipt_expired" || code == "receipt_invalid";
}

std::string name_of(Verb verb) {
    switch (verb) {
        case Verb::ack: return "ack";
        case Verb::nack: return "nack";
        case Verb::reject: return "reject";
        case Verb::release: return "release";
        default: return "extend";
    }
}

Reply Leases::receive(const Receive& receive, const Flag* hang_up) {
    JsonWriter body;
    body.number("max", receive.max).number("wait_seconds", receive.wait.count());
    if (receive.max_per_key > 0) {
        body.number("max_per_key", receive.max_per_key);
    }
    if (receive.is_untried) {
        body.raw("untried", "true");
    }
    if (receive.lease) {
        body.number("visibility_seconds", receive.lease->count());
    }
    if (!receive.attempt.empty()) {
        body.string("attempt", receive.attempt);
    }
    if (!receive.acks.empty()) {
        body.strings("ack", receive.acks);
    }

    Request request = new_request("/receive", "messages");
    request.body = body.finish();
    if (receive.wait > 0s) {
        request.wait = bounded(receive.wait);
        request.hang_up = hang_up;
        // This counts only before the first outcome, since a frozen node accepts requests too.
        request.on_connected = [this] {
            Health untried = Health::untried;
            health_.compare_exchange_strong(untried, Health::reachable);
        };
    }
    return read_reply(attempt(request));
}

Reply Leases::extend(const Receipts& receipts, Seconds lease) {
    return apply({Verb::extend, "", lease}, receipts, false, 0);
}

Reply Leases::count_ready() {
    Request request = new_request("", "counters");
    request.method = "GET";
    const Response response = attempt(request);

    Reply reply;
    if (response.status != 403) {
        reply.failure = response.failure;
        reply.ready_count = JsonView(response.body)["counters"]["ready"].number();
    }
    return reply;
}

Reply Leases::settle(const Verdict& verdict, Receipts receipts, Retries& retries) {
    Reply outcome;
    while (!receipts.empty() && !outcome.failure) {
        const auto count = static_cast<std::ptrdiff_t>(std::min(receipts.size(), receipts_max));
        const Receipts part(receipts.begin(), receipts.begin() + count);
        Verdict adapted = verdict;
        const std::string feature = adapt(adapted);

        const Reply reply = apply(adapted, part, retries.is_in_doubt(), retries.timeouts());
        MaybeFailure failure = reply.failure;
        if (!failure) {
            receipts.erase(receipts.begin(), receipts.begin() + count);
            failure = sort_failed(reply.failed_receipts, outcome.failed_receipts, receipts);
            if (failure) {
                transport_.log().warn("retrying to settle in " + path_ + ": " + failure->text());
            }
        }

        if (failure && (feature.empty() || !transport_.drop_if_unsupported(feature, *failure))) {
            outcome.failure = retries.wait_after(*failure);
        }
    }
    return outcome;
}

Request Leases::new_request(const std::string& suffix, const char* expected_member) const {
    Request request = transport_.new_request(path_ + suffix);
    request.expected_member = expected_member;
    request.timeout = timeout_;
    request.abort = &abort_;
    return request;
}

Response Leases::attempt(const Request& request) {
    Response response = transport_.attempt(request);
    if (!response.was_abandoned) {
        const bool was_served = !response.failure || response.failure->is_refusal();
        health_ = was_served ? Health::reachable : Health::unreachable;
    }
    return response;
}

Reply Leases::apply(const Verdict& verdict, const Receipts& receipts, bool is_late, int timeouts) {
    JsonWriter body;
    body.strings("receipts", receipts);
    if (verdict.time) {
        const char* name = verdict.verb == Verb::extend ? "visibility_seconds" : "delay_seconds";
        body.number(name, verdict.time->count());
    }
    if (!verdict.reason.empty()) {
        body.string("reason", shorten(verdict.reason));
    }
    if (verdict.verb == Verb::ack && is_late) {
        body.raw("late", "true");
    }

    Request request = new_request("/" + name_of(verdict.verb), "failed");
    request.body = body.finish();
    request.timeouts = timeouts;
    return read_reply(attempt(request));
}

std::string Leases::adapt(Verdict& verdict) {
    if (verdict.verb == Verb::release) {
        if (transport_.supports("release")) {
            return "release";
        }
        verdict = {Verb::nack, "", 0s};
    } else if (verdict.verb == Verb::nack && !verdict.reason.empty()) {
        if (transport_.supports("reason")) {
            return "reason";
        }
        verdict.reason.clear();
    }
    return {};
}

}  // namespace millrace::detail
