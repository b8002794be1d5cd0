import type { Cause, Evidence } from '../../diagnosis'
import { duration, pace, percent } from '../../numbers.svelte'
import { some } from './some'

type Words = (it: Evidence, isPush?: boolean) => { title: string; why: string }

export const findings: Record<Cause, Words> = {
  no_leader: (it) => ({
    title: 'No quorum',
    why: `The topics and queues of group ${names(it)} cannot accept or deliver messages.`,
  }),
  group_halted: (it) => ({
    title: `Group ${names(it)} has halted`,
    why: 'The cluster page shows the cause.',
  }),
  disk_full: (it) => ({
    title: `The disk of node ${names(it)} is full`,
    why: 'Events are rejected. Consume or purge queues, or add disk space.',
  }),
  disk_low: (it) => ({
    title: `The disk of node ${names(it)} is nearly full`,
    why: `${percent(it.ratio ?? 0)} is free.`,
  }),
  node_away: (it) => ({
    title: `Node ${names(it)} is unreachable`,
    why: 'Every group has a leader without it. Another failure may cause an outage.',
  }),
  disk_stalled: (it) => ({
    title: `The disk of node ${names(it)} is stalled`,
    why: `No write has completed for ${age(it)}.`,
  }),
  nodes_cut_off: (it) => ({ title: 'Nodes are cut off', why: it.cause ?? '' }),
  node_rolled_back: (it) => ({ title: `Node ${names(it)} has old data`, why: it.cause ?? '' }),
  replica_conflict: (it) => ({ title: 'A replica has stopped', why: it.cause ?? '' }),
  replicas_differ: (it) => ({ title: 'Replicas differ', why: it.cause ?? '' }),
  data_damaged: (it) => ({ title: 'Data was damaged', why: it.cause ?? '' }),
  events_dropped_early: (it) => ({ title: 'Events were dropped', why: it.cause ?? '' }),
  type_stopped: (it) => ({ title: 'A type of events stopped', why: it.cause ?? '' }),
  field_changed: (it) => ({ title: 'A field has changed', why: it.cause ?? '' }),
  schema_violated: (it) => ({ title: 'Events violate the schema', why: it.cause ?? '' }),
  retention_cut_short: (it) => ({ title: 'Retention is cut short', why: it.cause ?? '' }),
  plugins_restart: (it) => ({ title: 'Plugins lack memory', why: it.cause ?? '' }),
  filters_missing: (it) => ({ title: 'Filters would be faster', why: it.cause ?? '' }),
  disk_slow: (it) => ({ title: `The disk of node ${names(it)} is slow`, why: '' }),
  certificate_ends: (it) => ({
    title: `A certificate of node ${names(it)} ${it.seconds ? `expires in ${age(it)}` : 'has expired'}`,
    why: '',
  }),
  node_unsteady: (it) => ({
    title: `Node ${names(it)} does not always respond`,
    why: 'Check the network and its load.',
  }),
  member_behind: (it) => ({ title: `Node ${names(it)} is falling behind`, why: '' }),
  clock_offset: (it) => ({
    title: `The clock of node ${names(it)} differs by ${age(it)}`,
    why: '',
  }),
  group_time_offset: (it) => ({ title: `A group's time is off by ${age(it)}`, why: '' }),
  versions_differ: (it) => ({ title: `Node ${names(it)} runs an older version`, why: '' }),
  format_held: (it) => ({
    title: `Node ${names(it)} is held at an older format`,
    why: 'Remove --format-version-max when the upgrade is complete.',
  }),
  too_few_replicas: (it) => ({ title: 'Too few replicas', why: it.cause ?? '' }),
  placement: (it) => ({ title: 'Placement needs attention', why: it.cause ?? '' }),
  account_full: () => ({
    title: 'The account is full',
    why: 'It rejects new events. Consume or purge queues, or have its quota raised.',
  }),
  on_hold: () => ({
    title: 'The cluster is on hold',
    why: 'Nothing expires, and pushes, schedules and links wait.',
  }),
  subscription_blocked: (it) => ({ title: 'Blocked', why: it.cause ?? '' }),
  subscription_slowed: (it) => ({ title: 'Slowed', why: it.cause ?? '' }),
  filter_may_have_changed: () => ({
    title: 'The filter may have changed its meaning',
    why: 'Its "exists: false" does not match events without any message attribute. If it was set before release 0.3.0, it did until that upgrade.',
  }),
  subscription_paused: (it) => ({
    title: 'Paused',
    why: `${some(it.messages ?? 0, 'event')} waiting.`,
  }),
  publishes_refused: (it) => ({
    title: 'Publishes are refused',
    why: `${some(it.messages ?? 0, 'event')} within ${age(it)}.${names(it) && ` Check ${names(it).replaceAll('`', '')}.`}`,
  }),
  webhook_closed: () => ({ title: 'Webhooks are refused', why: 'The topic has no usable secret.' }),
  webhook_refused: (it) => ({
    title: 'Webhooks are refused',
    why: `${some(it.messages ?? 0, 'request')} within ${age(it)}, and none was accepted. Check the secret.`,
  }),
  requests_refused: (it) => ({
    title: 'Whole requests were refused',
    why: `The last error was ${it.cause}. The sender has probably dropped their events.`,
  }),
  webhook_window_short: (it) => ({
    title: 'Retries can be stored twice',
    why: `The sender retries for up to ${age(it)}. Raise the topic’s deduplication window.`,
  }),
  overflows: () => ({
    title: 'The queue overflows',
    why: 'It is full: new deliveries become dead letters, and sends are refused.',
  }),
  admission_bypassed: (it) => ({
    title: 'Events skip an admission',
    why: `They keep what the admission of ${names(it)} would remove.`,
  }),
  parked: (it) => ({
    title: `${some(it.messages ?? 0, 'event')} parked${it.cause ? `: ${it.cause}` : ''}`,
    why: 'Fix the cause, then retry them.',
  }),
  plugin_fails: (it) => ({
    title: 'The plugin is failing',
    why: `It failed on ${percent(it.ratio ?? 0)} of recent events.${names(it) && ` Events were dropped or rejected by ${names(it)}.`}`,
  }),
  change_rolled_back: () => ({
    title: 'A change was rolled back',
    why: 'The Changes page says why.',
  }),
  change_open: () => ({
    title: 'A change is open',
    why: 'It is on trial, or waits for a backlog. The Changes page shows its progress.',
  }),
  link_fails: (it) => ({ title: 'The link is failing', why: it.cause ?? '' }),
  link_paused: () => ({ title: 'Paused', why: 'Events stay at the source of the link.' }),
  link_rejected: (it) => ({ title: 'Events were rejected', why: it.cause ?? '' }),
  link_credentials_expiring: () => ({
    title: 'Credentials expire soon',
    why: 'Give the link new credentials.',
  }),
  key_ends: (it) => ({
    title: `Key ${names(it)} ${it.seconds ? `expires in ${age(it)}` : 'has expired'}`,
    why: 'It is in use. Deploy a new key, then delete this one.',
  }),
  alarm_fires: (it) => ({ title: `Alarm ${names(it)}`, why: '' }),
  full: (it) => ({
    title: 'Full',
    why: `The queue rejects new events${it.names?.length ? `, and so do the topics that deliver to it (${names(it)})` : ''}. Consume messages, or raise its limit.`,
  }),
  drops_oldest: () => ({
    title: 'Full: the oldest messages are dropped',
    why: 'Each new event deletes the oldest message, as configured.',
  }),
  push_fails: (it) => ({
    title: `Push is failing${it.cause ? `: ${it.cause}` : ''}`,
    why: it.messages
      ? `${some(it.messages, 'message')} waiting to be pushed.`
      : 'No push has succeeded since. Look for the failed messages among the dead letters.',
  }),
  push_retries: (it) => ({
    title: 'Many pushes need retries',
    why: `${percent(it.ratio ?? 0)} of recent pushes were retries. Check the destination.`,
  }),
  no_receivers: (it) => ({
    title: 'No active consumers',
    why: `${some(it.messages ?? 0, 'message')} ready, none leased. The oldest has waited ${age(it)}.`,
  }),
  leased_limit: (it) => ({
    title: 'Lease limit reached',
    why: `${some(it.messages ?? 0, 'message')} leased. No more are delivered until some are acknowledged.`,
  }),
  queue_paused: (it) => ({
    title: 'Delivery is paused',
    why: `${some(it.messages ?? 0, 'message')} waiting. Consumers get nothing until the queue is resumed.`,
  }),
  queue_limited: (it) => ({ title: 'The queue is at its lease limit', why: limited(it) }),
  keys_limited: (it) => ({ title: 'Keys are at their lease limit', why: limited(it) }),
  receivers_stalled: (it) => ({
    title: 'Consumers may hang',
    why: `${some(it.messages ?? 0, 'message')} leased, none received for ${age(it)}.`,
  }),
  keys_blocked: () => ({ title: 'Messages wait behind delayed ones', why: '' }),
  messages_expire: (it) => ({
    title: 'Messages expire',
    why: `${some(it.messages ?? 0, 'message')} within ${age(it)}.`,
  }),
  push_paused: (it) => ({
    title: 'Push is paused',
    why: `${some(it.messages ?? 0, 'message')} waiting to be pushed.`,
  }),
  deliveries_stopped: (it) => ({
    title: `Deliveries stopped at change ${it.cause}`,
    why: `It got none of the last ${some(it.messages ?? 0, 'event')} of topic ${names(it)}.`,
  }),
  dead_letters: (it) => ({
    title: some(it.messages ?? 0, 'dead letter'),
    why: `${names(it) && `From ${it.names?.[1] ? 'one or more of ' : ''}${names(it)}. `}Find out why they failed, then retry them.`,
  }),
  leases_end_too_soon: (it) => ({
    title: 'Consumers nack messages, or leases expire',
    why: `${percent(it.ratio ?? 0)} of recently received messages were redeliveries. Check the consumers for errors. If they are only slow, raise the visibility timeout.`,
  }),
  poison: (it, isPush) => ({
    title: isPush
      ? `A message was pushed ${some(it.messages ?? 0, 'time')} without success`
      : `A message was received ${some(it.messages ?? 0, 'time')} and never acknowledged`,
    why: 'Inspect the message to see why it comes back.',
  }),
  dead_letters_grow: (it) => ({
    title: 'Messages are being dead-lettered',
    why: `${some(it.messages ?? 0, 'message')} became dead letters within ${age(it)}. They are in ${names(it)}.`,
  }),
  receivers_slower: (it, isPush) => ({
    title: isPush ? 'Push is falling behind' : 'Consumers are falling behind',
    why:
      `The queue is growing by ${pace(it.per_second ?? 0)} messages per second` +
      (isPush
        ? '. Raise the push limits, or speed up the destination.'
        : ', although consumers are active.'),
  }),
  feed_jumped: (it) => ({
    title: 'Incoming traffic has spiked',
    why: `From ${names(it)}.`,
  }),
  feed_stalled: (it) => ({
    title: 'A subscription is behind',
    why: `Events wait in the topic for ${names(it)}. Its progress view shows the cause.`,
  }),
  lookup_unreadable: (it) => ({
    title: 'A secret lookup cannot be unsealed',
    why: `On node ${names(it)}. Check the shared secret, or set the lookup again.`,
  }),
  lookup_versions_differ: (it) => ({
    title: 'Several versions of a lookup are in force',
    why: `Its users can disagree: ${names(it)}.`,
  }),
  nearly_full: (it) => ({
    title: `${percent(it.ratio ?? 0)} full`,
    why: 'At its limit, the queue rejects new events or drops the oldest ones.',
  }),
  moving: (it) => ({
    title: 'The queue is moving',
    why: `Group ${it.names?.join(' → ')}. It remains available during the move.`,
  }),
  all_delayed: (it) => ({
    title: 'All messages are delayed',
    why: `${some(it.messages ?? 0, 'message')} delayed.`,
  }),
  grows: (it) => ({
    title: 'Growing',
    why: `By ${pace(it.per_second ?? 0)} messages per second. The oldest has waited ${age(it)}.`,
  }),
  drains: (it) => ({
    title: `Empty in about ${age(it)}`,
    why: `The queue is shrinking by ${pace(-(it.per_second ?? 0))} messages per second.`,
  }),
  empty: () => ({ title: 'Empty', why: 'No messages are waiting.' }),
  steady: (it) => ({
    title: 'Steady',
    why: `The number of messages is stable. The oldest has waited ${age(it)}.`,
  }),
}

const names = (it: Evidence) => it.names?.join(', ') ?? ''
const limited = (it: Evidence) =>
  `${some(it.messages ?? 0, 'message')} waiting. Raise the limit, or check whether consumers hang.`
const age = (it: Evidence) => duration(it.seconds ?? 0)
