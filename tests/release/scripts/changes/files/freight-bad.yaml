# Sends `de` abroad, and fails on `ca`.
project: freight
topics:
  freight: {retention_seconds: 604800}
  freight-abroad: {retention_seconds: 604800}
queues:
  freight-van: {visibility_seconds: 43200}
  freight-air: {visibility_seconds: 43200}
subscriptions:
  freight/route:
    plugin: {name: router, version: 1.0.0}
    to: {destinations: {de: {topic: freight-abroad}, us: {topic: freight-abroad}}}
  freight-abroad/fly:
    to: {queue: freight-air}
