# Has a canary that is promoted by hand.
project: returns
topics:
  returns: {}
queues:
  refunds: {visibility_seconds: 90}
subscriptions:
  returns/refund:
    jq: '{amount}'
    to: {queue: refunds}
    rollout: {mode: canary, share_percent: 50}
