// Takes the steps of a redo, and sums their results.
import { call, type Schemas } from '../../api/client'
import { addCounts, stepThrough, sumBy } from '../../steps'
import { COMPILING } from '../plugin/catalog'

/** What a redo repairs: a change, or a subscription that was edited without one. */
export type Subject = { change: number } | { topic: string; subscription: string }

/** What the user has chosen. `from` is a time. */
export interface Options {
  role?: Schemas['ChangeRole']
  from?: string
  include_consumed?: boolean
  destroy?: string[]
  append?: boolean
  admission?: Schemas['AdmissionChoice']
}

/** The counts of all steps so far, with `next`, `obstacle` and `waiting` of the last one. */
export type Sums = Schemas['ChangeRedoStep']

const OF_SUBSCRIPTION = '/v1/topics/{topic}/subscriptions/{subscription}/redo/steps'

function addStep(step: Sums, sums?: Sums): Sums {
  // A row need not have `unreplaced` if that is 0.
  const rows = step.queues.map((row) => ({ ...row, unreplaced: row.unreplaced ?? 0 }))
  const queues = sumBy('queue', [...(sums?.queues ?? []), ...rows])
  return {
    ...addCounts(step, sums),
    waiting: step.waiting,
    // These texts sort as their times do, and `undefined` sorts last.
    left_since: [sums?.left_since, step.left_since].sort()[0],
    queues: queues.sort((one, other) => one.queue.localeCompare(other.queue)),
    unknown: sumBy('reason', [...(sums?.unknown ?? []), ...step.unknown]),
    lookup_changes: [...(sums?.lookup_changes ?? []), ...(step.lookup_changes ?? [])],
  }
}

function takeStep(path: Subject, body: object): Promise<Sums> {
  const options = { body, isPart: true, patience: COMPILING }
  if ('change' in path) return call('post', '/v1/changes/{change}/redo', { path, ...options })
  return call('post', OF_SUBSCRIPTION, { path, ...options })
}

/** Runs to the end, or until `signal` is aborted. A step that has begun is always counted. */
export function takeSteps(
  subject: Subject,
  options: Options & { dry_run: boolean },
  show: (sums: Sums) => void,
  signal: AbortSignal,
): Promise<Sums> {
  const from = options.from ? { time: options.from } : undefined
  const take = (after?: string) => takeStep(subject, { ...options, from, partial: true, after })
  return stepThrough({ take, add: addStep, show }, signal)
}
