import { whole } from '../../numbers.svelte'
import { some } from './some'

/** The label of an option, and its consequence. */
type Way = [string, string]

const share = (count: number, all: number): string => `${whole(count)} of ${some(all, 'event')}`

const ways = {
  mistake: ['It was the mistake', 'Repairs the events that it routed.'] as Way,
  fix: ['It was the fix', 'Repairs the events before it.'] as Way,
  includeConsumed: [
    'Also correct messages that are gone or would have expired',
    'Consumers may process an event twice, or late.',
  ] as Way,
  destroy: (queue: string): Way => [
    `Delete the unreplaced messages of ${queue}`,
    'Nothing replaces them, and this cannot be undone. Otherwise they stay for their consumers.',
  ],
  append: [
    'Append corrections out of order',
    'They follow later messages of their FIFO key. To keep the order, repeat the redo once consumers have taken those.',
  ] as Way,
  rerun: [
    'Run the admission in force on the stored events',
    'Suits one that normalizes or removes fields, but makes pseudonyms of pseudonyms.',
  ] as Way,
  skip: [
    'Route the events as they are stored',
    'Keeps their pseudonyms, but delivers fields that only the admission in force removes.',
  ] as Way,
  from: (time: string): Way => [
    `Redo every event since ${time}`,
    'Each gets the version in force, with all later edits, whichever it had.',
  ],
}

export const redo = {
  open: 'Redo events',
  ofChange: (number: number) => `Redo the events of change ${number}`,
  ofSubscription: (name: string) => `Redo the events of ${name}`,
  what: 'Gives wrongly routed events the routing in force. Nothing changes until you confirm.',
  corrects:
    'This change corrects a rolled-back one: redo that first. The redo below also applies this change to the events before it.',
  superseded: 'The routing was edited after this change. Which was this change?',
  from: 'Accepted from',
  fromWhy: 'Every event since then gets the version in force, whichever it had.',
  missing_field: 'Choose the time of the first event.',
  event_not_kept: 'No event from then until the last edit is retained.',
  counting: 'Counting…',
  again: 'Count again',
  submit: 'Redo',
  running: 'Redoing… Closing this stops the redo, and a repeat finishes it.',
  unfinished: 'The redo is not finished, and its last step is not counted. Repeat it.',
  changed: {
    dry: (count: number, all: number) => `A redo would correct ${share(count, all)}.`,
    unfinished: (count: number) => `Corrected so far: ${some(count, 'event')}.`,
    done: (count: number, all: number) => `The redo has corrected ${share(count, all)}.`,
  },
  deletes: (count: number) => `It would delete ${count ? some(count, 'message') : 'nothing'}.`,
  columns: {
    queue: 'Queue',
    sent: 'Sent',
    retracted: 'Retracted',
    consumed: 'Consumed',
    unreplaced: 'Unreplaced',
  },
  legend:
    'Retracted messages are deleted. Consumed ones no longer wait. Unreplaced ones stay, since nothing would replace them.',
  counts: {
    unparked: 'Taken from parked lists',
    repeated: 'Corrected, although a consumer may have had a wrong message',
    consumed: 'Left wrong where a message no longer waits',
    failed: 'Not corrected, because the routing fails, refuses them or is paused',
    passed_over: 'Not corrected, because they go to a topic',
    earlier: 'Events from before the replaced routing, which need an earlier start',
    inserted: 'Put into FIFO queues, behind any later messages that consumers already have',
    unknown_delays: 'Sent without the publisher’s delay, if any, which was not recorded',
    waiting: 'Waiting for room in a queue',
  },
  sameIds: 'A correction keeps its event’s ID, so a consumer that deduplicates may drop it.',
  left: 'Not corrected',
  reasons: {
    forbidden: 'events for which you lack redrive or purge (someone who has them can repeat this)',
  },
  ways,
  redone: 'Redone',
  last: (when: string) => `All redos together. The last: ${when}`,
  hidden: (count: number) => `${some(count, 'more queue')} not shown`,
  plugin: {
    only: 'For an end time (--to) or new IDs (--new-ids), use',
    states: {
      running: 'A plugin redo is running. It continues if you close this.',
      done: 'The plugin redo is finished.',
      cancelled: 'The plugin redo was stopped.',
      failed: 'The plugin redo failed.',
    },
    stop: 'Stop',
  },
}
