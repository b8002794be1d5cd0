"""Publishes, sends and handles orders with the Python library."""

import millrace

with millrace.Client() as client:
    # The queue gets all events of the topic.
    client.request("PUT", "/v1/queues/orders-py", {}).result()
    client.request("PUT", "/v1/topics/shop-py", {}).result()
    to = {"to": {"queue": "orders-py"}}
    client.request("PUT", "/v1/topics/shop-py/subscriptions/orders", to).result()

    queue = client.queue("orders-py")
    client.topic("shop-py").publish({"sku": "a-1", "count": 3}).result()
    queue.send({"sku": "b-2", "count": 1}).result()

    # A real worker runs until a signal stops it. This one stops after both orders.
    handled: list[str] = []

    def handle(message: millrace.Message) -> None:
        print("received", message.data)
        handled.append(message.id)
        if len(handled) == 2:
            worker.stop()

    worker = queue.work(handle)
    worker.run()
