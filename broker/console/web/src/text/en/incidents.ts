import { whole } from '../../numbers.svelte'
import { some } from './some'

export const search = {
  equals: 'Equals',
  from: 'Arrived from',
  to: 'Arrived before',
  recent: 'Last…',
  search: 'Search',
  clear: 'Clear',
  edited: 'The inputs have changed. Search again to update the list.',
  matches: (count: number) => (count === 1 ? '1 match' : `${whole(count)} matches`),
  soFar: (summary: string) => `${summary} so far`,
  scanned: (count: number, left: number) =>
    `${whole(count)} scanned${left ? `, about ${whole(left)} left` : ''}`,
  undecided: (count: number) =>
    `${some(count, 'event')} left out, because the filter exceeded its work limit.`,
  progress: 'Scan progress',
  stop: 'Stop',
  resume: 'Continue',
  noEvents: 'No retained event matches.',
}

export const letters = {
  title: 'Dead letters by source and reason',
  count: (count: number) => some(count, 'dead letter'),
  noDetail: '(no reason given)',
  show: 'List these dead letters',
  more: 'Show more reasons',
  allReasons: 'All reasons',
  select: (sequence: number) => `Select message ${sequence}`,
  selectAll: 'Select all listed dead letters',
  selected: (count: number) => `${whole(count)} selected`,
  tooMany: (count: number) => `Select at most ${whole(count)}`,
  ofSelected: { redrive: 'Retry selected', purge: 'Delete selected' },
  ofMatches: { redrive: 'Retry all matches', purge: 'Delete all matches' },
  gone: (count: number) => `${whole(count)} had already left the queue.`,
  heldBack: (count: number) => `${whole(count)} more stayed, to keep the FIFO order.`,
  redrive: {
    title: 'Retry dead letters',
    why: 'The counted letters leave this queue and are delivered again.',
    submit: (count: number) => `Retry ${some(count, 'dead letter')}`,
    done: (count: number, total: number) =>
      `Moved ${whole(count)} of ${some(total, 'dead letter')}`,
    skipped: (count: number) =>
      `${whole(count)} skipped: leased or delayed, or the target queue is full or deleted.`,
  },
  purge: {
    title: 'Delete dead letters',
    why: 'The counted letters are deleted. This cannot be undone.',
    submit: (count: number) => `Delete ${some(count, 'dead letter')}`,
    done: (count: number, total: number) =>
      `Deleted ${whole(count)} of ${some(total, 'dead letter')}`,
    skipped: (count: number) => `${whole(count)} skipped: leased, or no longer in the queue.`,
  },
}

export const attempts = {
  title: 'Recent push attempts',
  failingSince: (at: string) => `Failing since ${at}`,
  time: 'Time',
  result: 'Result',
  published: 'Published',
  attempt: 'Attempt',
  duration: 'Duration',
  event: 'Event',
  retryNow: 'Retry now',
  retried: (count: number) => `Waiting retries that are due now: ${count}`,
  none: 'No attempts are recorded. A node keeps them until it restarts.',
  missing: (nodes: number[]) =>
    `Attempts may be missing: no response from node ${nodes.join(', ')}.`,
  forbidden: 'Viewing attempts requires the queue:peek permission.',
}

export const followed = {
  dead: 'dead-lettered',
  letterIn: (queue: string) => `a dead letter in ${queue}`,
  nowIn: (queue: string, sequence: number) => `now message ${sequence} in ${queue}`,
  incomplete:
    'It may be a dead letter. The search was incomplete: a queue is too long or unavailable, you may not peek at it, or the dead-letter queue was changed.',
}
