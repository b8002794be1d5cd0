<script lang="ts">
  // The redo of a change: its dry run, its progress and its sums.
  import { onDestroy } from 'svelte'

  import { Deed } from '../../deed.svelte'
  import { language, whole } from '../../language.svelte'
  import { Rehearsal } from '../../rehearsal.svelte'
  import { changesText } from '../../text/changes'
  import { routingText } from '../../text/routing'
  import Dialog from '../../ui/Dialog.svelte'
  import Field from '../../ui/Field.svelte'
  import Refusal from '../../ui/Refusal.svelte'
  import Unknowns from '../../ui/Unknowns.svelte'
  import PinChanges from '../lookup/PinChanges.svelte'
  import type { Change } from './changes'
  import { takeSteps, type Sums } from './redo'

  let { change, onclose }: { change: Change; onclose: () => void } = $props()

  const COUNTS = ['unparked', 'repeated', 'consumed', 'failed', 'earlier'] as const

  const text = $derived(changesText().redo)
  const common = $derived(routingText().redo)
  let from = $state('')
  let includesConsumed = $state(false)
  const request = $derived({
    from: from ? { time: new Date(from).toJSON() } : undefined,
    include_consumed: includesConsumed,
  })

  const deed = new Deed()
  let isStarted = $state(false)
  let done = $state.raw<Sums>()
  const counted = new Rehearsal<Sums>(
    () => (isStarted ? undefined : JSON.stringify([request, change.state])),
    (show, signal) => takeSteps(change.number, { ...request, dry_run: true }, show, signal),
  )
  const sums = $derived(isStarted ? done : counted.value)
  const isRunning = $derived(isStarted ? deed.isBusy : !counted.isDone && !counted.problem)

  const closed = new AbortController()
  onDestroy(() => closed.abort())

  function redo() {
    isStarted = true
    void deed.run(() => takeSteps(change.number, request, (sums) => (done = sums), closed.signal))
  }
</script>

<Dialog
  title={text.title(change.number)}
  submit={common.submit}
  {deed}
  isReady={counted.isDone && !!sums?.changed}
  isWide
  {onclose}
  onsubmit={isStarted ? undefined : redo}
>
  {#if !isStarted}
    <p class="muted small">{text.what}</p>
    <Field label={common.from} help={from ? '' : text.start}>
      <input type="datetime-local" step="1" max="9999-12-31T00:00" bind:value={from} />
    </Field>
    <label class="row">
      <input type="checkbox" bind:checked={includesConsumed} />{text.includeConsumed}
    </label>
  {/if}
  {#if counted.problem}
    <Refusal problem={counted.problem} />
    <div>
      <button type="button" class="button small" onclick={() => counted.repeat()}>
        {language.text.state.again}
      </button>
    </div>
  {:else if isRunning}
    <label>
      {isStarted ? text.running : common.counting}
      <progress max={sums?.total || 1} value={sums?.processed ?? 0}></progress>
    </label>
    {#if sums?.obstacle}<p class="warn small">{sums.obstacle}</p>{/if}
  {:else if sums}
    <p role="status"><strong>{common.changed(sums.changed, sums.events, !isStarted)}</strong></p>
    <PinChanges changes={sums.lookup_changes} />
    {#if sums.queues.length > 0}
      <table class="list">
        <thead>
          <tr>
            <th>{common.queue}</th>
            <th class="right">{common.sent}</th>
            <th class="right">{common.retracted}</th>
            <th class="right">{common.consumed}</th>
          </tr>
        </thead>
        <tbody>
          {#each sums.queues as { queue, sent, retracted, consumed } (queue)}
            <tr>
              <td class="grow cut" title={queue}>{queue}</td>
              <td class="right">{whole(sent)}</td>
              <td class="right">{whole(retracted)}</td>
              <td class="right">{whole(consumed)}</td>
            </tr>
          {/each}
        </tbody>
      </table>
    {/if}
    {#each COUNTS.filter((name) => sums[name] > 0) as name (name)}
      <p class="small">{text.counts[name]}: <b class="number">{whole(sums[name])}</b></p>
    {/each}
    <Unknowns unknown={sums.unknown} />
  {/if}
  {#if deed.problem}<p class="warn">{text.unfinished}</p>{/if}
</Dialog>

<style>
  progress {
    display: block;
    width: 100%;
    margin-top: 8px;
  }
</style>
