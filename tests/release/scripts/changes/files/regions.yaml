# Each way to define a lookup. `customers` is external.
project: regions
lookups:
  tariffs: {file: tariffs.csv, key: kg, value: tariff}
  currencies: {rows: {eu: {code: EUR}, us: {code: USD}}}
  pseudonyms: {version: '2016-01', secrets: {email: {$file: pseudonyms.txt}}}
topics:
  purchases:
    retention_seconds: 604800
    admission:
      - lookups: [pseudonyms]
        jq: '.email |= hmac("pseudonyms"; "email")'
  weights: {retention_seconds: 604800}
queues: {purchases-eu: {}, purchases-us: {}, priced: {}}
subscriptions:
  purchases/by-region:
    lookups: [customers, currencies]
    jq: 'lookup("customers"; .customer).region as $region | .currency = lookup("currencies"; $region).code | to($region)'
    destinations: {eu: purchases-eu, us: purchases-us}
  weights/price:
    plugins:
      - {wasm: lookups.wasm, lookups: [tariffs, pseudonyms]}
    to: {queue: priced}
