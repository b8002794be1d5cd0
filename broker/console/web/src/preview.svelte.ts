import type { Problem } from './api/client'
import { Deed } from './deed.svelte'

/** The result of a trial run, which is visible only while its input is unchanged. */
export class Preview<T> {
  #deed = new Deed()
  #value = $state.raw<T>()
  #ranOn = $state<string>()
  #input: () => string

  /** `input` returns everything that the result depends on, in a form that JSON can encode. */
  constructor(input: () => unknown) {
    this.#input = () => JSON.stringify(input())
  }

  get isBusy(): boolean {
    return this.#deed.isBusy
  }

  get isOutdated(): boolean {
    return this.#ranOn !== undefined && this.#ranOn !== this.#input()
  }

  get value(): T | undefined {
    return this.isOutdated ? undefined : this.#value
  }

  get problem(): Problem | undefined {
    return this.isOutdated ? undefined : this.#deed.problem
  }

  /** Runs `work`, unless a run is in progress. It may `show` partial results. */
  async run(work: (show: (partial?: T) => void) => Promise<T | undefined>) {
    await this.#deed.run(async () => {
      this.#ranOn = this.#input()
      this.#value = undefined
      this.#value = await work((partial) => (this.#value = partial))
    })
  }
}
