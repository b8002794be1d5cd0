# The first test passes in `right`, and fails in `wrong`.
project: tested
environments:
  right: {expected: TEA}
  wrong: {expected: JAM}
topics:
  words: {schema: {type: string}}
queues:
  upper: {}
subscriptions:
  words/upper: {wasm: transform.wasm, to: {queue: upper}}
tests:
  - name: a word is converted
    publish: [{topic: words, data: tea}]
    expect: {upper: [{data: {$var: expected}}]}
  - name: a number is refused
    publish: [{topic: words, data: 1}]
    refused: schema_violation
