"""What the scenarios run on: brokers, the proxy, and the runner's end of a driver."""
