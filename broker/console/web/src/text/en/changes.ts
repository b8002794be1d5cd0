import type { Schemas } from '../../api/client'
import { whole } from '../../numbers.svelte'
import { some } from './some'

export const changes = {
  none: 'No changes yet',
  noneWhy: 'Edit a subscription, or run millrace apply.',
  change: 'Change',
  state: 'State',
  members: 'Topics and subscriptions',
  project: 'Project',
  opened: 'Started',
  ended: 'Ended',
  interrupts: (number: number) => `That ended the trial of change ${number}`,
  waitsFor: 'Waits for the backlog of',
  difference: 'Difference',
  effects: { added: 'Added', changed: 'Changed: − old, + new', removed: 'Removed' } as Record<
    string,
    string
  >,
  whole: (number: number) => `This applies to all topics and subscriptions of change ${number}.`,
  routedBy: (number: number, isNew: boolean, isRedone?: boolean) =>
    `${isRedone ? 'A redo gave it' : 'It took'} the ${isNew ? 'new' : 'old'} routing of change ${number}.`,
  revertFile: (project: string) => `Revert the file of project ${project}, too.`,
  promote: {
    submit: 'Promote',
    title: (number: number) => `Promote change ${number}?`,
    why: (names: string) =>
      `All events will take the new routing of ${names}. The guard ends, and its remaining steps are skipped.`,
    done: (number: number) => `Change ${number} is promoted`,
  },
  rollback: {
    submit: 'Roll back',
    title: (number: number) => `Roll back change ${number}?`,
    why: (names: string) =>
      `All events will take the old routing of ${names}. What the change has delivered stays until you redo its events.`,
    done: (number: number) => `Change ${number} is rolled back`,
  },
  impact: {
    title: 'Impact by queue',
    comparing: 'Comparing the old and the new routing…',
    none: 'No events were compared, so the impact is unknown.',
    coverage: ({ events, reached, changed }: Schemas['ChangeImpact'], since: string) =>
      `Both routings ran on ${some(events, 'retained event')}${since && ` since ${since}`}. ${whole(reached)} reached the change, and ${whole(changed)} had another outcome.`,
    rare: (count: number) => `The sample has ${some(count, 'extra event')} of rare types.`,
    queue: 'Queue',
    before: 'Before',
    after: 'After',
    gained: 'Gained',
    lost: 'Lost',
    edited: 'Edited',
    failing: (name: string) => `Failing at ${name}`,
    refused: (name: string) => `Refused by ${name}`,
    nowhere: 'No longer in any queue',
    inTopology: 'Show in the topology',
  },
  topology: {
    about: (count: number) =>
      `+ and − mark the messages that each path gains and loses, from ${some(count, 'retained event')}.`,
    path: ({ subscription, to, gained, lost }: Schemas['PathImpact']) =>
      `${subscription} to ${to} gains ${whole(gained)} and loses ${whole(lost)}`,
  },
  unknown: {
    title: 'Unknown',
    /** The broker's own `detail` is in English. */
    reasons: {} as Record<Schemas['UnknownReason'], string | undefined>,
  },
}
