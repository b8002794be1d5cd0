# The first version of the project in commands.txt.
project: returns
topics:
  returns: {}
queues:
  refunds: {visibility_seconds: 60}
  spare: {}
subscriptions:
  returns/refund:
    jq: 'del(.card)'
    to: {queue: refunds}
