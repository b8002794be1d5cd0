// Publishes, sends and handles orders with the C++ library.

#include <iostream>

#include <millrace/millrace.hpp>

using millrace::Data;

int main() try {
    const millrace::Client client;

    // The queue gets all events of the topic.
    client.request("PUT", "/v1/queues/orders-cpp", Data::encoded_json("{}"));
    client.request("PUT", "/v1/topics/shop-cpp", Data::encoded_json("{}"));
    client.request("PUT", "/v1/topics/shop-cpp/subscriptions/orders",
                   Data::json({{"to", {{"queue", "orders-cpp"}}}}));

    const millrace::Queue queue = client.queue("orders-cpp");
    client.topic("shop-cpp").publish({Data::json({{"sku", "a-1"}, {"count", 3}})});
    queue.send({Data::json({{"sku", "b-2"}, {"count", 1}})});

    // A real worker runs until a signal stops it. This one stops after both orders.
    int handled = 0;
    millrace::Worker worker = queue.worker([&](const millrace::Message& message) {
        std::cout << "received " << message.data.content() << "\n";
        if (++handled == 2) {
            worker.stop();
        }
    });
    worker.run_until_signal();
} catch (const millrace::Error& error) {
    std::cerr << error.what() << "\n";
    return 1;
}
