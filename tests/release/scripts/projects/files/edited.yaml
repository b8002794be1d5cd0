# Changes a setting and a version.
project: returns
topics:
  returns: {}
queues:
  refunds: {visibility_seconds: 90}
  spare: {}
subscriptions:
  returns/refund:
    jq: 'del(.card, .email)'
    to: {queue: refunds}
