<script lang="ts">
  // Puts right what a version did: first what would change, then the change.
  import { onDestroy } from 'svelte'

  import { call, type Schemas } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import { aliases } from '../../figures'
  import { language, whole } from '../../language.svelte'
  import { live, ONCE } from '../../live.svelte'
  import { routes, stageOf, type Draft, type Target } from '../../pipeline'
  import { Preview } from '../../preview.svelte'
  import Dialog from '../../ui/Dialog.svelte'
  import Field from '../../ui/Field.svelte'
  import Refusal from '../../ui/Refusal.svelte'
  import { COMPILING, permissions } from './catalog'
  import Consent from './Consent.svelte'
  import Stages, { isValid } from './Stages.svelte'

  interface Props {
    /** A subscription. */
    target: Target
    proposed: Draft[]
    onclose: () => void
  }

  let { target, proposed, onclose }: Props = $props()

  /** How often a redo is looked at, in milliseconds. */
  const LOOK_EVERY = 500

  const address = '/v1/topics/{topic}/subscriptions/{subscription}/redo'
  const text = $derived(language.text.plugins)
  const { path } = $derived(routes(target))
  const deed = new Deed()
  const test = new Preview<Schemas['RedoTask']>(() => [drafts, from, to, hasNewIds, isWaitingOnly])
  const end = new Deed()

  // svelte-ignore state_referenced_locally
  let drafts = $state(proposed)
  let accepted = $state<string[]>([])
  let from = $state<number>()
  let to = $state<number>()
  let hasNewIds = $state(false)
  let isWaitingOnly = $state(false)
  let latest = $state.raw<Schemas['RedoTask']>()
  let isOpen = true

  // A real redo is a record of what happened, so it stays when the form changes.
  const task = $derived(latest?.dry_run ? test.value : latest)
  const isRunning = $derived(latest?.state === 'running')
  const rights = live((signal) => permissions(target, drafts, signal), ONCE)
  const added = $derived(rights.data?.added ?? [])
  const isReady = $derived(!!from && !isRunning && drafts.every(isValid))

  onDestroy(() => {
    isOpen = false
  })

  /** Begins a redo and looks at it until its end. The broker goes on when the page is closed. */
  async function redo(dry_run: boolean, show?: (task: Schemas['RedoTask']) => void) {
    const version = { plugins: drafts.map(stageOf), accept: added }
    const ids = hasNewIds ? ('new' as const) : undefined
    const options = { ids, dry_run, waiting_only: isWaitingOnly }
    const body = { from: { sequence: from }, to: to ?? undefined, ...version, ...options }
    latest = await call('post', address, { path, body, isQuestion: dry_run, patience: COMPILING })
    while (isOpen && latest.state === 'running') {
      show?.(latest)
      await new Promise((resolve) => setTimeout(resolve, LOOK_EVERY))
      latest = await call('get', address, { path })
    }
    return latest
  }
</script>

<Dialog
  title={text.redoTitle(target.title)}
  submit={text.redo}
  {deed}
  isReady={isReady && added.every((one) => accepted.includes(one))}
  isWide
  {onclose}
  onsubmit={() => deed.run(() => redo(false))}
>
  <p class="muted small">{text.redoWhat}</p>
  <Stages bind:drafts topic={target.topic} destinations={aliases(target.subscription!.to)} />
  <Consent {added} bind:accepted />
  <div class="range">
    <Field label={text.firstEvent}>
      <input type="number" min="1" bind:value={from} required />
    </Field>
    <Field label={text.lastEvent}>
      <input type="number" min="1" bind:value={to} placeholder={text.newest} />
    </Field>
  </div>
  <label class="row">
    <input type="checkbox" bind:checked={hasNewIds} />{language.text.topics.newIds}
  </label>
  <label class="row">
    <input type="checkbox" bind:checked={isWaitingOnly} />{text.waitingOnly}
  </label>
  <div class="row">
    <button
      type="button"
      class="button small"
      disabled={!isReady}
      onclick={() => test.run((show) => redo(true, show))}
    >
      {text.backtest}
    </button>
    {#if isRunning}
      <button
        type="button"
        class="button small"
        onclick={() => end.run(() => call('delete', address, { path }))}
      >
        {text.stopRedo}
      </button>
    {/if}
  </div>
  {#if test.problem}<Refusal problem={test.problem} />{/if}
  {#if end.problem}<Refusal problem={end.problem} />{/if}
  {#if latest?.dry_run && test.isOutdated}<p class="warn small" role="status">
      {language.text.state.inputChanged}
    </p>
  {:else if task}
    <p role="status">
      {task.dry_run ? text.wouldChange : text.hasChanged}
      <b class="number">{whole(task.changed)}</b> / {whole(task.processed)}
      {#if task.failed}<span class="bad">{text.redoFails(whole(task.failed))}</span>{/if}
      {#if task.passed_over}<span class="muted">
          {text.passedOver(whole(task.passed_over))}
        </span>{/if}
    </p>
    {#if task.waiting_only && task.consumed?.events}
      <p class="muted small">{text.leftOut(whole(task.consumed.events))}</p>
    {:else if task.consumed?.repeated}
      <p class="warn small">{text.repeated(whole(task.consumed.repeated))}</p>
    {/if}
    {#if task.may_reuse_ids}<p class="warn small">{text.mayReuseIds}</p>{/if}
    {#if task.obstacle}<p class="warn small">{task.obstacle.detail}</p>{/if}
    {#if task.queues.length > 0}
      <table class="list">
        <thead>
          <tr>
            <th>{text.queue}</th>
            <th class="right">{text.takenBack}</th>
            <th class="right">{text.tooLate}</th>
            <th class="right">{text.sentNow}</th>
          </tr>
        </thead>
        <tbody>
          {#each task.queues as one, at (at)}
            <tr>
              <td class="grow cut">{one.queue ?? '–'}</td>
              <td class="right">{whole(one.recalled)}</td>
              <td class="right">{whole(one.consumed)}</td>
              <td class="right">{whole(one.sent)}</td>
            </tr>
          {/each}
        </tbody>
      </table>
    {/if}
  {/if}
</Dialog>

<style>
  .range {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(160px, 100%), 1fr));
    gap: 16px;
  }
</style>
