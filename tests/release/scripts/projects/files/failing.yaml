# Has a version that fails on every event.
project: returns
topics:
  returns: {}
queues:
  refunds: {visibility_seconds: 90}
  spare: {}
subscriptions:
  returns/refund:
    jq: 'error("no")'
    to: {queue: refunds}
