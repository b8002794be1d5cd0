# Lacks a queue.
project: returns
topics:
  returns: {}
queues:
  refunds: {visibility_seconds: 90}
subscriptions:
  returns/refund:
    jq: 'del(.card, .email)'
    to: {queue: refunds}
