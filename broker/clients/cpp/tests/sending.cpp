// Batches of events, and data.

#include <limits>
#include <thread>

#include "mock.hpp"
#include "support.hpp"

using namespace millrace;

namespace {

const std::string stored = R"({"id": "any", "sequence": 1})";
const std::string limited = R"({"error": {"code": "rate_limited", "status": 429}})";
const std::string skipped = R"({"error": {"code": "not_attempted", "status": 424}})";
const std::string old_broker = Mock::response(400, R"({"code": "unknown_parameter"})");

std::string results(const Strings& items) {
    std::string list;
    for (const std::string& item : items) {
        list += (list.empty() ? "" : ",") + item;
    }
    return Mock::response(200, R"({"messages": [)" + list + "]}");
}

Strings ids_in(const Mock::Request& request) {
    const std::string marker = R"("id":")";
    Strings ids;
    for (std::size_t at = request.body.find(marker); at != std::string::npos;
         at = request.body.find(marker, at + 1)) {
        const std::size_t start = at + marker.size();
        ids.push_back(request.body.substr(start, request.body.find('"', start) - start));
    }
    return ids;
}

Strings numbered(const std::string& key, int count) {
    Strings ids;
    for (int number = 0; number < count; ++number) {
        ids.push_back(key + std::to_string(number));
    }
    return ids;
}

}  // namespace

TEST(a_batch_of_any_size_is_stored_in_order) {
    const Client client;
    const Queue queue = client.queue(new_queue(client, R"({"kind": "fifo"})"));
    const Strings ids = numbered("a", 1200);
    const std::vector<Accepted> accepted = queue.send_batch(events_with_ids(ids));

    CHECK(accepted.size() == ids.size());
    for (std::size_t index = 0; index < ids.size(); ++index) {
        CHECK(accepted[index].id == ids[index] && accepted[index].sequence == index + 1);
    }
    CHECK(drain(queue) == ids);
    CHECK(queue.send_batch({}).empty());
}

TEST(a_topic_takes_a_batch_and_recognizes_duplicates) {
    const Client client;
    const std::string name = new_queue(client);
    client.request("PUT", "/v1/topics/" + name, Data::encoded_json("{}"));
    client.request("PUT", "/v1/topics/" + name + "/subscriptions/all",
                   Data::encoded_json(R"({"to": {"queue": ")" + name + R"("}})"));

    const auto accepted = client.topic(name).publish_batch(events_with_ids({"a1", "b1", "a1"}));
    CHECK(accepted[0].deliveries == 1U && !accepted[1].duplicate && accepted[2].duplicate);
}

TEST(a_request_has_at_most_1000_events_or_512_kib) {
    std::vector<Event> events(1006);
    const std::vector<std::size_t> kibibytes = {1, 200, 200, 200, 900, 1};
    for (std::size_t index = 0; index < kibibytes.size(); ++index) {
        events[1000 + index].data = Data::text(std::string(kibibytes[index] << 10, 'x'));
    }

    const std::vector<std::size_t> sizes = {1000, 3, 1, 1, 1};
    Strings responses;
    for (const std::size_t size : sizes) {
        responses.push_back(results(Strings(size, stored)));
    }
    Mock mock(responses);
    mock.queue().send_batch(events);

    for (std::size_t index = 0; index < sizes.size(); ++index) {
        CHECK(ids_in(mock.requests().at(index)).size() == sizes[index]);
        CHECK(!contains(mock.requests().at(index).target, "ordered"));
    }
}

TEST(a_bad_event_fails_only_itself_and_its_key) {
    const Client client;
    const Queue queue = client.queue(new_queue(client, R"({"max_message_bytes": 2048})"));
    std::vector<Event> events = events_with_ids({"a1", "b1", "a2", "c1", "b2", "d1", "e1"});
    events[0].data = Data::text(std::string(4096, 'x'));
    events[3].extensions["Bad Name"] = "x";
    events[5].data = Data::text(std::string(5 << 20, 'x'));

    const auto error = thrown_by<BatchError>([&] { queue.send_batch(events); });
    CHECK(contains(error.what(), "4 of 7") && contains(error.what(), "message_too_large"));
    CHECK(error_of<TooLarge>(error.results()[0]).problem().status == 413);
    CHECK(error_of<EarlierEventFailed>(error.results()[2]).code() == "earlier_event_failed");
    CHECK(error_of<Refused>(error.results()[3]).code() == "invalid_attribute");
    error_of<TooLarge>(error.results()[5]);
    CHECK(error.results()[2].accepted.id == "a2" && !error.results()[4].error);
    CHECK(drain(queue) == Strings{"b1", "b2", "e1"});
}

TEST(a_refused_event_rests_with_its_key_while_other_keys_go_on) {
    // The pause is long enough that b1 and b2 go first, however slow this machine is.
    std::string refusal = results({limited, skipped, skipped, skipped});
    refusal.insert(refusal.find("connection:"), "retry-after: 10\r\n");
    Mock mock({refusal, results({stored}), results({stored}), results({stored, stored})});
    mock.queue().send_batch(events_with_ids({"a1", "b1", "a2", "b2"}));

    const std::vector<Mock::Request> requests = mock.requests();
    CHECK(ids_in(requests.at(1)) == Strings{"b1"});
    CHECK(ids_in(requests.at(2)) == Strings{"b2"});
    CHECK(ids_in(requests.at(3)) == Strings{"a1", "a2"});
    CHECK(requests[3].idempotency_key != requests[0].idempotency_key);
}

TEST(a_batch_waits_for_room_in_a_full_queue) {
    const Client client;
    const Queue queue = client.queue(new_queue(client, R"({"kind": "fifo", "max_entries": 3})"));
    const Strings ids = numbered("a", 12);

    Strings received;
    std::thread consumer([&] {
        while (received.size() < ids.size()) {
            std::this_thread::sleep_for(100ms);
            const Strings more = drain(queue);
            received.insert(received.end(), more.begin(), more.end());
        }
    });
    queue.send_batch(events_with_ids(ids));
    consumer.join();
    CHECK(received == ids);
}

TEST(a_queue_that_stays_full_fails_each_key_and_the_events_behind_it) {
    ClientOptions options;
    options.timeout = 24s;
    const Client client(options);
    const Queue queue = client.queue(new_queue(client, R"({"max_entries": 1})"));

    const auto events = events_with_ids({"a1", "b1", "b2", "c1", "c2"});
    const auto error = thrown_by<BatchError>([&] { queue.send_batch(events); });
    CHECK(!error.results()[0].error);
    for (const std::size_t first_of_key : {1, 3}) {
        error_of<QueueFull>(error.results()[first_of_key]);
        error_of<EarlierEventFailed>(error.results()[first_of_key + 1]);
    }
}

TEST(a_batch_in_doubt_keeps_its_bytes_and_key_also_for_an_older_broker) {
    Mock mock({Mock::dropped, old_broker, results({stored, stored})});
    mock.queue().send_batch(events_with_ids({"a1", "a2"}));

    const std::vector<Mock::Request> requests = mock.requests();
    CHECK(contains(requests.at(1).target, "?ordered=true"));
    CHECK(!contains(requests.at(2).target, "ordered"));
    for (const Mock::Request& request : requests) {
        CHECK(request.body == requests[0].body);
        CHECK(request.idempotency_key == requests[0].idempotency_key);
    }
}

TEST(an_older_broker_gets_one_event_of_a_key_in_each_request) {
    Mock mock({old_broker, results({stored, stored}), results({stored})});
    mock.queue().send_batch(events_with_ids({"a1", "a2", "b1"}));

    CHECK(ids_in(mock.requests().at(1)) == Strings{"a1", "b1"});
    CHECK(ids_in(mock.requests().at(2)) == Strings{"a2"});
}

TEST(a_refusal_after_a_lost_response_is_unknown_for_each_event) {
    Mock mock({Mock::dropped, Mock::response(403, R"({"code": "forbidden"})")});
    const auto events = events_with_ids({"a1", "b1"});

    const auto error = thrown_by<BatchError>([&] { mock.queue().send_batch(events); });
    for (const EventResult& result : error.results()) {
        CHECK(contains(error_of<OutcomeUnknown>(result).what(), "forbidden"));
    }
}

TEST(an_event_that_cannot_be_encoded_keeps_its_whole_batch_from_being_sent) {
    const Client client;
    const Queue queue = client.queue(new_queue(client));
    std::vector<Event> bad(5);
    bad[0].data = Data::text("\xFF");
    bad[1].data = Data::encoded_json(R"({}, "subject": "smuggled")");
    bad[2].data = Data::encoded_json(std::string("{}\0x", 4));
    bad[3].key = "\xFF";
    bad[4].extensions["data"] = 1;

    for (const Event& event : bad) {
        thrown_by<InvalidArgument>([&] { queue.send_batch({Event(), event}); });
    }
    CHECK(drain(queue).empty());
}

TEST(nan_and_infinities_are_refused_at_any_depth) {
    using Limits = std::numeric_limits<double>;
    for (const double number : {Limits::quiet_NaN(), Limits::infinity(), -Limits::infinity()}) {
        thrown_by<InvalidArgument>([&] { Data::json(number); });
        const auto error = thrown_by<InvalidArgument>([&] {
            Data::json({{"rows", {1, {{"total", number}}}}});
        });
        CHECK(contains(error.what(), "NaN"));
    }
    CHECK(Data::json({Limits::max(), nullptr, "NaN"}).parse().at(0) == Limits::max());
}

// These tests are built with other options of nlohmann/json than the library.
TEST(json_is_converted_by_the_applications_own_build_of_nlohmann_json) {
    static_assert(JSON_DIAGNOSTICS == 1);
    CHECK(Data::json({{"total", 40}}).parse().at("total") == 40);
    CHECK(Data().parse().is_null());
    thrown_by<BadData>([] { Data::text("{").parse(); });
    thrown_by<InvalidArgument>([] { Data::json("\xFF"); });
}

TEST(data_arrives_as_it_was_sent) {
    const Client client;
    const Queue queue = client.queue(new_queue(client));
    const std::vector<Data> samples = {
        Data::encoded_json(R"([123456789012345678901234567890,0.1000000000000000000001,40.10])"),
        Data::encoded_json(R"({"a\"]":"},\\","b":[{},[]]})"),
        Data::bytes(""),
        Data::bytes(std::string(1, '\0')),
        Data::bytes("\xFF\xFE"),
        Data::bytes("\xFB\xFF\xBF"),
        Data::text(""),
        Data(),
    };

    for (const Data& data : samples) {
        queue.send({data});
        const Message message = queue.receive({1, 20s, 600s}).at(0);
        CHECK(message.data.form() == data.form() && message.data.content() == data.content());
    }
}

TEST(a_numeric_key_is_sent_as_text) {
    const Client client;
    const Queue queue = client.queue(new_queue(client));
    Event event;
    event.extensions["partitionkey"] = 3'000'000'000;

    queue.send(event);
    CHECK(queue.receive({1, 20s}).at(0).key == "3000000000");
}
