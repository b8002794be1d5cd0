# The stored project. It uses each short form and reference, because their digests must not change.
project: store
environments:
  dev: {attempts: 2}
  prod: {attempts: 10}
x-labels: &labels {team: store}
topics:
  sales:
    labels: *labels
    retention_seconds: 604800
    schema: {$file: sale.json}
    admission: {jq: 'del(.card)'}
  sales-hooks:
    webhook: {scheme: gitlab, secrets: [{$file: secret.txt}]}
queues:
  sales-large:
    kind: fifo
    dead_letter: {queue: sales-dead, max_receives: {$var: attempts}}
  sales-dead: {kind: fifo}
  sales-small: {labels: *labels}
  sales-upper: {}
subscriptions:
  sales/route:
    jq: {$file: route.jq}
    destinations: {large: sales-large, small: sales-small}
  sales/upper:
    filter: {scope: data, match: {item: [tea]}}
    plugins:
      - {wasm: filter.wasm, config: {keep: {$file: kept-type.json}}}
      - {wasm: transform.wasm}
    to: {queue: sales-upper}
schedules:
  stocktaking: {cron: '0 3 1 7 *', enabled: false, to: {queue: sales-small}, event: {type: count}}
notifiers:
  store: {queue: sales-small}
alarms:
  sales-backlog: {metric: queue.ready, match: sales-large, threshold: 1000, notify: [store]}
policies:
  sell: {statements: [{actions: ['topic:publish'], resources: [topic/sales]}]}
teams:
  sellers: {policies: [sell]}
users:
  till: {teams: [sellers]}
