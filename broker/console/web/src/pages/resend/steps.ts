// Takes the steps of a resend, and sums their results.
import { call, type Problem, type Schemas } from '../../api/client'
import { addCounts, stepThrough, sumBy } from '../../steps'
import { COMPILING } from '../plugin/catalog'

const RESEND = '/v1/queues/{queue}/resend'

/** The counts of all steps so far, with `next` and `obstacle` of the last one. */
export type Sums = Schemas['ResendStep']

function addStep(step: Sums, sums?: Sums): Sums {
  return {
    ...addCounts(step, sums),
    unknown: sumBy('reason', [...(sums?.unknown ?? []), ...step.unknown]),
    gaps: [...(sums?.gaps ?? []), ...step.gaps],
    history_since: sums?.history_since ?? step.history_since,
  }
}

/** Runs to the end, or until `signal` is aborted. With `earlier`, it continues that run. */
export function takeSteps(
  queue: string,
  request: object,
  show: (sums: Sums) => void,
  signal: AbortSignal,
  earlier?: Sums,
): Promise<Sums> {
  const options = { path: { queue }, isPart: true, patience: COMPILING }
  const take = (after?: string) => call('post', RESEND, { ...options, body: { ...request, after } })
  return stepThrough({ take, add: addStep, show }, signal, earlier)
}

/** Whether the user may resend an event. The first step of a dry run only measures. */
export async function mayResend(queue: string, event: OneEvent, signal: AbortSignal) {
  const body = { ...selectEvent(event), dry_run: true }
  try {
    await call('post', RESEND, { path: { queue }, body, signal, isQuestion: true })
    return true
  } catch (problem) {
    // The dialog explains any other failure.
    return (problem as Problem).status !== 403
  }
}

export interface OneEvent {
  topic: string
  sequence: number
}

export const selectEvent = ({ topic, sequence }: OneEvent) => ({ topics: [topic], sequence })
