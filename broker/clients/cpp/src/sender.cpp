#include "sender.hpp"

#include <list>
#include <map>
#include <set>

#include "encoding.hpp"
#include "event.hpp"
#include "json.hpp"
#include "responses.hpp"

namespace millrace::detail {
namespace {

constexpr std::size_t request_events_max = 1000;
constexpr std::size_t request_bytes_max = 512 << 10;

struct Entry {
    explicit Entry(const Event& source) : event(encode_event(source)) { accepted.id = event.id; }

    EncodedEvent event;
    /// An event that was refused for now rests until then, with the later ones of its key.
    Time not_before;
    bool is_finished = false;
    Accepted accepted;
    MaybeFailure failure;
};

using Batch = std::vector<Entry*>;

/// The broker's answer for one event.
struct Result {
    Accepted accepted;
    MaybeFailure failure;
};

Result read_result(const JsonView& item, const Response& response) {
    Result result;
    for (const auto& [name, value] : item.members()) {
        if (name == "error" && value.exists()) {
            const int status = static_cast<int>(value["status"].number());
            result.failure = read_problem(value, status, response);
        } else if (name == "id") {
            result.accepted.id = value.string();
        } else if (name == "sequence") {
            result.accepted.sequence = value.number();
        } else if (name == "deliveries" && value.exists()) {
            result.accepted.deliveries = value.number();
        } else if (name == "duplicate") {
            result.accepted.duplicate = value.raw() == "true";
        }
    }
    return result;
}

/// Reads a result for each event, or returns the failure of the request as a whole.
MaybeFailure read_results(const Response& response, std::size_t count, bool is_in_doubt,
                          std::vector<Result>& results) {
    // An error has results too, if the broker got as far as the events.
    const std::vector<JsonView> items = JsonView(response.body)["messages"].elements();
    if (response.failure && (response.status == 0 || items.size() != count)) {
        return response.failure;
    }
    if (items.size() != count) {
        Failure failure(Kind::bad_address, "the response does not have a result for each event");
        failure.is_in_doubt = true;
        return failure;
    }

    for (const JsonView& item : items) {
        const MaybeFailure& failure = results.emplace_back(read_result(item, response)).failure;
        if (!failure || failure->code == "not_attempted") {
            continue;
        }
        // The broker forgets an idempotency key under which it accepted nothing. An earlier attempt
        // may still arrive, and under a new key the events would then be stored twice.
        if (failure->is_in_doubt || (is_in_doubt && response.failure && failure->is_transient)) {
            return failure;
        }
    }
    return std::nullopt;
}

bool repeats_a_key(const Batch& batch) {
    std::set<std::string_view> keys;
    return std::any_of(batch.begin(), batch.end(), [&](const Entry* entry) {
        return !entry->event.key.empty() && !keys.insert(entry->event.key).second;
    });
}

/// Sends the events of one call, in as many requests as it takes, and keeps the order of each key.
class Sender {
public:
    Sender(Transport& transport, const std::string& destination, std::vector<Entry>& entries)
        : transport_(transport), path_(destination + "/messages") {
        for (Entry& entry : entries) {
            waiting_.push_back(&entry);
        }
        restart_timeout();
    }

    /// Gives each entry its result.
    void run() {
        while (!waiting_.empty()) {
            Time next_due = Time::max();
            const Batch batch = next_batch(next_due);

            if (!batch.empty()) {
                deliver(batch);
            } else if (transport_.closed().wait_for(
                           std::chrono::ceil<Duration>(next_due - Clock::now()))) {
                fail_all(closed_failure());
            }
            remove_finished();
        }
    }

private:
    void restart_timeout() { deadline_ = Clock::now() + transport_.settings().timeout; }

    /// If it is empty, `next_due` is when the first resting event may be sent.
    Batch next_batch(Time& next_due) const {
        // An ordered request stops at its first refusal, so a full queue would take one per key.
        const bool is_one_per_key = was_refused_ || !transport_.supports("ordered");
        const Time now = Clock::now();
        std::set<std::string_view> blocked_keys;
        std::size_t bytes = 1;
        Batch batch;

        for (Entry* entry : waiting_) {
            const std::string& key = entry->event.key;
            const bool is_resting = entry->not_before > now;
            const bool must_wait = is_resting || blocked_keys.count(key) > 0;
            if (is_resting) {
                next_due = std::min(next_due, entry->not_before);
            }
            if (!key.empty() && (must_wait || is_one_per_key)) {
                blocked_keys.insert(key);
            }
            if (must_wait) {
                continue;
            }

            bytes += entry->event.json.size() + 1;
            const bool is_too_large = bytes > request_bytes_max && !batch.empty();
            if (batch.size() == request_events_max || is_too_large) {
                break;
            }
            batch.push_back(entry);
        }
        return batch;
    }

    Request request_for(const Batch& batch) const {
        const char* query = repeats_a_key(batch) ? "?ordered=true" : "";
        Request request = transport_.new_request(path_ + query);
        request.expected_member = "messages";
        request.headers = {{"content-type", "application/cloudevents-batch+json"},
                           {"idempotency-key", random_uuid()}};

        for (const Entry* entry : batch) {
            request.body += request.body.empty() ? '[' : ',';
            request.body += entry->event.json;
        }
        request.body += ']';
        return request;
    }

    /// Repeats one request, with the same bytes and idempotency key, until it has results.
    void deliver(const Batch& batch) {
        Request request = request_for(batch);
        Retries retries(deadline_, transport_.closed());

        while (true) {
            const Response response = transport_.attempt(request);
            std::vector<Result> results;
            const MaybeFailure failure =
                read_results(response, batch.size(), retries.is_in_doubt(), results);
            if (!failure) {
                apply(batch, results, retries.is_in_doubt());
                return;
            }

            if (request.path != path_ && transport_.drop_if_unsupported("ordered", *failure)) {
                if (!retries.is_in_doubt()) {
                    return;
                }
                // Only the same bytes and key can reveal what the earlier attempt did.
                request.path = path_;
            } else if (const MaybeFailure last = retries.wait_after(*failure)) {
                give_up(batch, retries.final_error(*last), *last);
                return;
            }
            request.timeouts = retries.timeouts();
        }
    }

    void give_up(const Batch& batch, const Failure& error, const Failure& cause) {
        for (Entry* entry : batch) {
            fail(*entry, error);
        }
        // The events that were not sent have had their time too.
        if (cause.is_transient || cause.kind == Kind::closed) {
            fail_all(cause);
        }
    }

    void apply(const Batch& batch, std::vector<Result>& results, bool is_in_doubt) {
        std::map<std::string_view, std::size_t> last_accepted_by_key;
        for (std::size_t index = 0; index < batch.size(); ++index) {
            if (!results[index].failure) {
                batch[index]->accepted = std::move(results[index].accepted);
                batch[index]->is_finished = true;
                last_accepted_by_key[batch[index]->event.key] = index;
            }
        }

        const bool has_progressed = !last_accepted_by_key.empty();
        stalls_ = has_progressed ? 1 : stalls_ + 1;
        if (has_progressed) {
            restart_timeout();
        }

        // One pause for all refused events, so that they share their next request.
        const Time now = Clock::now();
        const Duration pause = backoff(stalls_);
        was_refused_ = false;

        for (std::size_t index = 0; index < batch.size(); ++index) {
            if (!results[index].failure) {
                continue;
            }
            Entry& entry = *batch[index];
            const Failure& failure = *results[index].failure;
            const Time retry_at = now + std::max(pause, failure.requested_pause());

            // Without `ordered`, a later event of its key may have got in. It cannot follow that.
            const auto accepted = last_accepted_by_key.find(entry.event.key);
            const bool was_overtaken = !entry.event.key.empty() &&
                                       accepted != last_accepted_by_key.end() &&
                                       accepted->second > index;
            const bool was_skipped =
                index > 0 && (failure.code == "not_attempted" || failure.code == "plans_too_large");

            if (was_skipped && !was_overtaken) {
                continue;
            }
            if (failure.is_transient && retry_at < deadline_ && !was_overtaken) {
                rest(entry, failure, retry_at);
            } else {
                fail(entry, is_in_doubt && !has_progressed ? failure.as_unknown() : failure);
            }
        }
    }

    void rest(Entry& entry, const Failure& failure, Time until) {
        if (!was_refused_) {
            transport_.log().throttled(LogLevel::warning, path_ + failure.code,
                                       "retrying events for " + path_ + ": " + failure.text());
        }
        entry.not_before = until;
        was_refused_ = true;
    }

    static void fail(Entry& entry, Failure failure) {
        if (entry.event.has_base64 && failure.kind == Kind::too_large) {
            failure.detail += "; bytes travel as base64, so about 768 KiB of them fill 1 MiB";
        }
        entry.failure = std::move(failure);
        entry.is_finished = true;
    }

    void fail_all(const Failure& failure) {
        for (Entry* entry : waiting_) {
            if (!entry->is_finished) {
                fail(*entry, failure);
            }
        }
    }

    /// Also fails the events that wait behind a failed one with their key.
    void remove_finished() {
        std::map<std::string_view, const Failure*> failure_by_key;
        for (Entry* entry : waiting_) {
            const auto earlier = failure_by_key.find(entry->event.key);
            if (entry->failure && !entry->event.key.empty()) {
                failure_by_key.emplace(entry->event.key, &*entry->failure);
            } else if (!entry->is_finished && earlier != failure_by_key.end()) {
                const std::string cause = earlier->second->text();
                fail(*entry, {Kind::earlier_event_failed,
                              "an earlier event with this key failed with " + cause});
            }
        }
        waiting_.remove_if([](const Entry* entry) { return entry->is_finished; });
    }

    Transport& transport_;
    const std::string path_;
    std::list<Entry*> waiting_;
    Time deadline_;
    /// The requests since an event was last accepted.
    int stalls_ = 0;
    bool was_refused_ = false;
};

[[noreturn]] void throw_batch_error(const std::vector<Entry>& entries, const Failure& first) {
    std::vector<EventResult> results;
    std::size_t failed_count = 0;
    for (const Entry& entry : entries) {
        EventResult& result = results.emplace_back(EventResult{entry.accepted, nullptr});
        if (entry.failure) {
            result.error = entry.failure->to_exception();
            ++failed_count;
        }
    }

    Problem problem;
    problem.code = "batch_failed";
    problem.detail = std::to_string(failed_count) + " of " + std::to_string(entries.size()) +
                     " events failed, the first with " + first.text();
    throw BatchError(problem, std::move(results));
}

}  // namespace

Accepted store_event(Transport& transport, const std::string& destination, const Event& event) {
    std::vector<Entry> entries;
    const Entry& entry = entries.emplace_back(event);
    Sender(transport, destination, entries).run();

    if (entry.failure) {
        entry.failure->raise();
    }
    return entry.accepted;
}

std::vector<Accepted> store_events(Transport& transport, const std::string& destination,
                                   const std::vector<Event>& events) {
    std::vector<Entry> entries(events.begin(), events.end());
    Sender(transport, destination, entries).run();

    std::vector<Accepted> accepted;
    for (const Entry& entry : entries) {
        if (entry.failure) {
            throw_batch_error(entries, *entry.failure);
        }
        accepted.push_back(entry.accepted);
    }
    return accepted;
}

}  // namespace millrace::detail
