// What the user asks of a rollout, like `rollout` in a project file. The broker chooses the rest.
import type { Schemas } from '../../api/client'

export const MODES = ['recommended', 'canary', 'shadow', 'switch'] as const

export type Options = Partial<Omit<Schemas['RolloutOptions'], 'guard'>> & {
  guard?: Partial<Schemas['Guard']> | null
}

export const isTrial = ({ guard, mode }: Options) => !!guard || (mode ?? 'switch') !== 'switch'

export class Wish {
  mode = $state<(typeof MODES)[number]>('recommended')
  oldState = $state<Schemas['OldState']>('keep')
  failures = $state<number | null>(null)
  drift = $state<number | null>(null)
  /** The words of the objections that the user has ticked. */
  accept = $state.raw<string[]>([])

  get options(): Options {
    const { mode, oldState, failures, drift, accept } = this
    if (oldState !== 'keep') return { state: oldState, accept }
    if (mode === 'switch') return { accept }

    const limits = { failures_percent: failures ?? undefined, drift_percent: drift ?? undefined }
    return {
      mode: mode === 'recommended' ? undefined : mode,
      // Even an empty guard would ask for a trial.
      guard: failures === null && drift === null ? undefined : limits,
      accept,
    }
  }

  /** The fields of the member in a review. */
  get request() {
    return { switch: this.mode === 'switch', rollout: this.options }
  }
}
