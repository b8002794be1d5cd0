import { whole } from '../../numbers.svelte'
import { some } from './some'

const share = (count: number, all: number) => `${whole(count)} of ${some(all, 'selected message')}`

const resend = {
  open: 'Resend',
  ofQueue: (queue: string) => `Resend events to ${queue}`,
  ofEvent: (sequence: number, queue: string) => `Resend event ${sequence} to ${queue}`,
  what:
    'After a consumer’s mistake, sends retained events to this queue again, and to no other. ' +
    'Nothing is sent until you confirm.',
  whatOfEvent: 'Its consumer gets the event once more. No other queue does.',
  period: 'Select by',
  periods: { published: 'Time of publishing', acked: 'Time of acknowledgement' },
  from: 'From',
  to: 'Before',
  choose: 'Enter a time or a filter to count the messages.',
  newIds: ['Assign new IDs', 'For a consumer that drops IDs that it has seen.'] as [string, string],
  submit: (count: number) => (count ? `Resend ${some(count, 'message')}` : 'Resend'),
  running: 'Resending… Closing this stops the resend.',
  stopped: 'Stopped. Continuing sends nothing twice.',
  interrupted: 'This resend is unfinished. Confirming sends only the rest.',
  startOver: 'Discard it',
  none: 'The queue got no retained event that matches.',
  dry: (count: number, all: number) => `A resend would send ${share(count, all)}.`,
  unfinished: (count: number) => `Sent so far: ${some(count, 'message')}.`,
  done: (count: number, all: number) => `Sent ${share(count, all)}.`,
  counts: {
    differing: 'Different from the first time, because the routing has changed',
    resent_before: 'Also sent by an earlier resend',
    out_of_order: 'Behind later messages of their FIFO key',
    waiting: 'Not sent, because they still wait or a consumer has them',
    dead_letters: 'Not sent, because they are dead letters (retry those)',
    already_sent: 'Not sent, because they were already resent',
    not_routed: 'Not sent, because the routing no longer sends them here',
    failed: 'Not sent, because a rule fails on them or is paused',
    without_event: 'Acknowledged too, but not from a retained event',
  },
  left: 'Not sent',
  gap: (missing: number, topic?: string, since?: string) => {
    const source = topic ? `topic ${topic}` : 'a topic'
    const retained = since ? `only events since ${since}` : 'no events'
    return `Up to ${some(missing, 'message')} missing: ${source} retains ${retained}.`
  },
  acksMissing: (since: string) =>
    `Acknowledgements before ${since} are missing: the history begins then.`,
}

export const history = {
  timelineOf: (queue: string) => `Timeline in ${queue}`,
  reached: (queue: string, at?: string) => `Reached ${queue}${at ? ` at ${at}` : ''}`,
  answers: {
    ended: (outcome: string, at: string, queue?: string) =>
      `${outcome}${queue ? ` in ${queue}` : ''} at ${at}`,
    waiting: (queue: string) => `Still in ${queue}`,
    dead: (queue: string) => `Now a dead letter in ${queue}`,
    mixed: 'Its messages ended in different ways',
    unknown: 'What became of it is unknown',
  },
  steps: {
    delivered: 'Delivered',
    resent: 'Resent',
    acknowledged: 'Acknowledged',
    rejected: 'Rejected',
    expired: 'Expired',
    dead_lettered: 'Dead-lettered',
    redriven: 'Retried',
    dropped: 'Dropped from a full queue',
    purged: 'Purged',
    deleted: 'Deleted',
    retracted: 'Retracted by a redo',
    erased: 'Erased',
    ready: 'Waiting',
    delayed: 'Delayed',
    leased: 'With a consumer',
    unknown: 'Unknown',
  },
  movedTo: (step: string, queue: string) =>
    step === 'dead_lettered' ? `Dead-lettered to ${queue}` : `Retried: moved to ${queue}`,
  because: (what: string, reason: string) => `${what}: ${reason}`,
  now: 'now',
  message: (queue: string, sequence: number) => `message ${sequence} of ${queue}`,
  receives: (count: number) => some(count, 'receive'),
  stepsMissing: 'Steps may be missing',
  gaps: {
    before_history: (since?: string) => `the history begins ${since ? `at ${since}` : 'later'}`,
    history_off: 'the history of the queue or its dead-letter queue is turned off',
    upgrade_first: 'the history begins once the cluster’s upgrade is finished',
    forbidden: 'the history needs queue:peek, also on the dead-letter queue',
    queue_deleted: 'it moved to a queue that was deleted',
    incomplete: 'the history could not be read to its end; refresh to try again',
    none: 'a message has no last exit on record; it may be on its way, or still wait',
  },
  rules: 'Routing',
  details: 'Details',
  digest: 'Configuration',
  exits: {
    tab: 'History',
    outcome: 'Outcome',
    all: 'All outcomes',
    from: 'From',
    at: 'Time',
    event: 'Event',
    eventOf: (topic: string, sequence: number) => `event ${sequence} of ${topic}`,
    direct: 'The message ID of a direct send',
    since: (at: string) => `How messages left this queue, oldest first. Complete since ${at}.`,
    off: 'This queue records no history. Turn it on in the settings.',
    purging: 'A purge is still being recorded.',
    none: 'No matching exit is on record.',
  },
  resend,
  rewind: {
    title: 'Resend kept messages',
    why: (count: number) =>
      `The queue keeps ${some(count, 'acknowledged message')}. ` +
      'Those that arrived in the period below are redelivered after the waiting messages.',
    since: 'Messages that arrived in the last',
    done: (count: number) => `Restored ${some(count, 'message')}`,
    until: 'And before',
    untilHelp: 'Leave empty for no end.',
    count: (count: number) => `This would restore ${some(count, 'message')}.`,
  },
}
