<script lang="ts">
  // Gives a subscription or admission another version: what would change, what it may do, and how fast to go.
  import { onDestroy } from 'svelte'
  import { call, Problem, type Schemas } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import { aliases } from '../../figures'
  import { language } from '../../language.svelte'
  import { live, ONCE } from '../../live.svelte'
  import { label, routes, stageOf, type Draft, type Target } from '../../pipeline'
  import { Preview } from '../../preview.svelte'
  import { told } from '../../told.svelte'
  import Dialog from '../../ui/Dialog.svelte'
  import Field from '../../ui/Field.svelte'
  import Refusal from '../../ui/Refusal.svelte'
  import { COMPILING, permissions } from './catalog'
  import Consent from './Consent.svelte'
  import Places, { placesOf, toOf } from './Places.svelte'
  import Report from './Report.svelte'
  import Stages, { isValid } from './Stages.svelte'

  interface Props {
    target: Target
    proposed: Draft[]
    onclose: () => void
  }

  let { target, proposed, onclose }: Props = $props()

  /** How often a backtest is looked at, in milliseconds. */
  const LOOK_EVERY = 400

  const text = $derived(language.text.plugins)
  const { base, path } = $derived(routes(target))
  const deed = new Deed()
  const test = new Preview<Schemas['BacktestReport']>(() => [drafts, places])

  // svelte-ignore state_referenced_locally
  let drafts = $state(proposed)
  // svelte-ignore state_referenced_locally
  let places = $state(target.subscription ? placesOf(target.subscription.to) : [])
  let share = $state<number | 'guarded'>(10)
  let oldState = $state<Schemas['OldState']>('keep')
  let reason = $state('')
  let accepted = $state<string[]>([])
  let isOpen = true
  onDestroy(() => (isOpen = false))

  const hasPlaces = $derived(places.every((place) => place.name))
  const to = $derived(
    target.subscription && hasPlaces ? toOf(places, target.subscription.to) : undefined,
  )
  const rights = live((signal) => permissions(target, drafts, signal, to), ONCE)
  const added = $derived(rights.data?.added ?? [])
  const remembers = $derived(!!rights.data?.stateful)
  const rollout = $derived(remembers && oldState !== 'keep' ? 100 : share)
  const part = $derived(rollout === 'guarded' ? 100 : rollout)
  const mode = $derived(part === 100 ? 'switch' : part ? 'canary' : 'shadow')
  const isGood = $derived(hasPlaces && drafts.every(isValid))
  const report = $derived(test.value)

  async function backtest() {
    await test.run(async (show) => {
      const address = `${base}/backtests` as const
      const body = { plugins: drafts.map(stageOf), to, fire_pending: true }
      let task = await call('post', address, { path, body, isQuestion: true, patience: COMPILING })
      const one = { path: { ...path, sequence: task.id } }
      while (task.state === 'running' && isOpen) {
        await new Promise((resolve) => setTimeout(resolve, LOOK_EVERY))
        task = await call('get', `${address}/{sequence}`, one)
        show(task.report)
      }
      if (task.state === 'running') {
        await call('delete', `${address}/{sequence}`, { ...one, isQuestion: true })
      }
      const { obstacle } = task
      if (obstacle) throw new Problem(422, obstacle.code, obstacle.detail)
      return task.report
    })
  }

  async function deploy() {
    const body = {
      plugins: drafts.map(stageOf),
      to,
      mode,
      share_percent: part % 100 || undefined,
      guard: rollout === 'guarded' ? {} : undefined,
      reason: reason || undefined,
      state: remembers ? oldState : undefined,
      accept: added,
    }
    const address = `${base}/deployments` as const
    const headers = { 'if-match': `"${target.version}"` }
    if (
      !(await deed.run(() => call('post', address, { path, body, headers, patience: COMPILING })))
    )
      return
    const isMigrating = remembers && oldState === 'migrate'
    told.say(isMigrating ? text.migrating : rollout === 100 ? text.switched : text.canaryRuns)
    onclose()
  }
</script>

<Dialog
  title={text.deployTitle(target.title)}
  submit={part === 100 ? text.switch : part ? text.startCanary : text.startShadow}
  {deed}
  isReady={isGood && added.every((one) => accepted.includes(one))}
  isWide
  {onclose}
  onsubmit={deploy}
>
  <p class="small muted">{text.presentIs(label(target.stages) || text.noPlugin)}</p>
  <Stages
    bind:drafts
    topic={target.topic}
    destinations={to ? aliases(to) : []}
    most={target.subscription ? undefined : 1}
  />

  {#if target.subscription}<Places bind:places hasPlugin={drafts.length > 0} />{/if}
  {#if remembers}
    <Field label={text.oldState} help={text.oldStates[oldState]}>
      <select bind:value={oldState}>
        <option value="keep">{text.keepState}</option>
        <option value="reset">{text.resetState}</option>
        <option value="migrate" disabled={!rights.data?.stateful?.migrates}>
          {text.migrateState}
        </option>
      </select>
    </Field>
  {/if}
  <section>
    <div class="row spread">
      <h3>{text.backtest}</h3>
      <button
        type="button"
        class="button small"
        disabled={test.isBusy || !isGood}
        onclick={backtest}
      >
        {test.isBusy ? text.comparing : text.compare}
      </button>
    </div>
    {#if report}
      <Report {report} topic={target.topic} />
      {#if !target.subscription}<p class="muted small">{text.admittedOnly}</p>{/if}
    {:else if test.isOutdated}<p class="warn small" role="status">
        {language.text.state.inputChanged}
      </p>
    {:else if test.problem}
      <Refusal problem={test.problem} />
    {:else}
      <p class="muted small">{text.backtestWhat}</p>
    {/if}
  </section>

  <Consent {added} bind:accepted />

  {#if !remembers || oldState === 'keep'}
    <fieldset>
      <legend class="small">{text.howFast}</legend>
      {#each [0, 1, 10, 50, 'guarded', 100] as const as some (some)}
        <label class="row">
          <input type="radio" bind:group={share} value={some} />
          {some === 100
            ? text.atOnce
            : some === 'guarded'
              ? text.guarded
              : some
                ? text.some(some)
                : text.beside}
        </label>
      {/each}
      <p class="small {share === 100 ? 'warn' : 'muted'}">
        {text.rollouts[share === 'guarded' ? share : mode]}
      </p>
    </fieldset>
  {/if}
  <Field label={text.reason}>
    <input
      bind:value={reason}
      maxlength="200"
      autocomplete="off"
      placeholder={text.reasonExample}
    />
  </Field>
</Dialog>

<style>
  section {
    display: grid;
    gap: 10px;
    padding: 14px 16px;
    border: 1px solid var(--line);
    border-radius: 10px;
  }

  fieldset {
    display: flex;
    flex-wrap: wrap;
    gap: 8px 22px;
    margin: 0;
    padding: 0;
    border: 0;
  }

  fieldset p {
    flex-basis: 100%;
  }

  legend {
    margin-bottom: 8px;
    font-weight: 500;
  }
</style>
