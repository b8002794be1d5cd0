project: shop

# `--env` chooses one of these, and `$var` takes its values.
environments:
  dev:
    retry_seconds: [1]
    # A short canary, so that you need not wait for it.
    rollout: {steps: [50, 100], guard: {seconds: 2, min_events: 10}}
  prod:
    retry_seconds: [10, 60, 600]
    rollout: {steps: [10, 50, 100], guard: {seconds: 120, min_events: 50}}

# How `apply` replaces a changed expression or plugin. The guard rolls it back if it fails.
rollout: {$var: rollout}

topics:
  orders:
    # Refuses a malformed order while its sender is still waiting for the response.
    schema: {$file: order.schema.json}
    # Runs before an order is stored, so that no full card number reaches the disk.
    admission: {wasm: mask-card/plugin.wasm}

queues:
  orders-small: &worked
    retry_seconds: {$var: retry_seconds}
    # An order moves there when a worker rejects it, or has failed five times.
    dead_letter: {queue: orders-failed, max_receives: 5}
  orders-large: *worked
  orders-failed: {}

subscriptions:
  orders/by-size:
    # Large orders are reviewed before they are shipped.
    jq: 'to(if .total > 1000 then "large" else "small" end)'
    destinations: {large: orders-large, small: orders-small}

# Pull requests are planned as this user, who can read and backtest, but change nothing.
users:
  planner: {policies: [viewer, backtest]}
policies:
  backtest:
    statements:
      - {effect: allow, actions: ["topic:peek", "plugin:use", "lookup:use"], resources: ["*"]}

# `millrace test` runs these in each environment. Queues that a test does not list must stay empty.
tests:
  - name: orders are routed by their total
    publish:
      - {topic: orders, data: {id: a, total: 40, country: DE}}
      - {topic: orders, data: {id: b, total: 2500, country: DE}}
    expect:
      orders-small: [{data: {id: a, total: 40, country: DE}}]
      orders-large: [{data: {id: b, total: 2500, country: DE}}]

  - name: a card number is masked
    publish:
      - {topic: orders, data: {id: c, total: 40, country: DE, card: "4242 4242 4242 4242"}}
    expect:
      orders-small: [{data: {id: c, total: 40, country: DE, card: "**** **** **** 4242"}}]

  - name: an order without a total is refused
    publish:
      - {topic: orders, data: {id: d, country: DE}}
    refused: schema_violation
