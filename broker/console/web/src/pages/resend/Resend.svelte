<script lang="ts">
  // Sends retained events to a queue again. It can confirm only the request of a finished dry run.
  import { onDestroy, untrack } from 'svelte'

  import { stringify } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import { Rehearsal } from '../../rehearsal.svelte'
  import { session } from '../../session.svelte'
  import { historyText } from '../../text/history'
  import { incidents } from '../../text/incidents'
  import { redoText } from '../../text/redo'
  import Dialog from '../../ui/Dialog.svelte'
  import Refusal from '../../ui/Refusal.svelte'
  import Option from '../redo/Option.svelte'
  import { forgetResend, noChoices, rememberResend, selectionOf, unfinishedResend } from './choices'
  import Result from './Result.svelte'
  import Selection from './Selection.svelte'
  import { selectEvent, takeSteps, type OneEvent, type Sums } from './steps'

  interface Props {
    queue: string
    /** Without it, the user selects the events. */
    event?: OneEvent
    onclose: () => void
  }

  let { queue, event, onclose }: Props = $props()

  const text = $derived(historyText().resend)
  let choices = $state(untrack(() => (event ? undefined : unfinishedResend(queue)) ?? noChoices()))
  const request = $derived.by(() => {
    const selection = event ? selectEvent(event) : selectionOf(choices)
    const { newIds, admission, resume } = choices
    return selection && { ...selection, new_ids: newIds, admission, resume }
  })

  const deed = new Deed()
  let isStarted = $state(false)
  let done = $state.raw<Sums>()
  let stopper = new AbortController()
  onDestroy(() => stopper.abort())

  const preview = new Rehearsal<Sums>(
    () => (isStarted || !request ? undefined : stringify(request)),
    async (show, signal) => {
      await takeSteps(queue, { ...request, dry_run: true }, show, signal)
    },
  )

  const sums = $derived(isStarted ? done : preview.value)
  const isCounting = $derived(!isStarted && !!request && !preview.isDone && !preview.problem)
  const isFinished = $derived(!!done && !done.next)
  const offersAdmission = $derived(
    !!choices.admission || !!sums?.unknown.some(({ reason }) => reason === 'other_admission'),
  )

  /** Starts the run, or continues after its last counted step. */
  async function send(): Promise<void> {
    isStarted = true
    stopper = new AbortController()
    const { signal } = stopper
    const body = { ...request, dry_run: false }

    await deed.run(async () => {
      await takeSteps(queue, body, recorder(), signal, done).catch((problem) => {
        if (!signal.aborted) throw problem
      })
    })
    session.changes += 1
  }

  /** Returns what records each step. A last one can end after the dialog and its props are gone. */
  function recorder(): (sums: Sums) => void {
    const name = queue
    const started = event ? undefined : $state.snapshot(choices)
    return (sums) => {
      done = sums
      if (!started) return
      if (sums.next) rememberResend(name, { ...started, resume: sums.id })
      else forgetResend(name)
    }
  }

  function startOver(): void {
    forgetResend(queue)
    choices = noChoices()
  }
</script>

<Dialog
  title={event ? text.ofEvent(event.sequence, queue) : text.ofQueue(queue)}
  submit={text.submit(preview.isDone ? (sums?.sent ?? 0) : 0)}
  {deed}
  isReady={preview.isDone && !!sums?.sent}
  isWide={!event}
  {onclose}
  onsubmit={isStarted ? undefined : send}
>
  {#if !isStarted}
    <p class="muted small">{event ? text.whatOfEvent : text.what}</p>
    {#if choices.resume}
      <div class="row wrap spread">
        <p class="warn small">{text.interrupted}</p>
        <button type="button" class="button small" onclick={startOver}>{text.startOver}</button>
      </div>
    {/if}
    <fieldset disabled={!!choices.resume}>
      {#if !event}<Selection bind:choices />{/if}
      <Option
        words={text.newIds}
        checked={choices.newIds}
        onchange={(isChosen) => (choices.newIds = isChosen)}
      />
    </fieldset>
    {#if offersAdmission}
      {#each ['rerun', 'skip'] as const as admission (admission)}
        <Option
          words={redoText().ways[admission]}
          checked={choices.admission === admission}
          onchange={(isChosen) => (choices.admission = isChosen ? admission : undefined)}
        />
      {/each}
    {/if}
    {#if !request}<p class="muted">{text.choose}</p>{/if}
  {/if}

  {#if isCounting || (isStarted && !isFinished)}
    <label>
      {isCounting ? redoText().counting : deed.isBusy ? text.running : text.stopped}
      <progress max={sums?.total || 1} value={sums?.processed ?? 0}></progress>
    </label>
  {/if}
  {#if preview.problem}
    <Refusal problem={preview.problem} />
  {:else if sums && !isCounting}
    <Result {sums} phase={!isStarted ? 'dry' : isFinished ? 'done' : 'unfinished'} />
  {/if}
  {#if sums?.obstacle}<p class="warn small">{sums.obstacle}</p>{/if}

  {#if preview.problem || (isStarted && !isFinished)}
    <div>
      {#if !isStarted}
        <button type="button" class="button" onclick={() => preview.repeat()}>
          {redoText().again}
        </button>
      {:else}
        <button
          type="button"
          class="button"
          onclick={() => (deed.isBusy ? stopper.abort() : send())}
        >
          {deed.isBusy ? incidents().search.stop : incidents().search.resume}
        </button>
      {/if}
    </div>
  {/if}
</Dialog>

<style>
  fieldset {
    display: grid;
    gap: 16px;
    min-width: 0;
    margin: 0;
    padding: 0;
    border: 0;
  }

  fieldset:disabled {
    opacity: 0.7;
  }

  progress {
    display: block;
    width: 100%;
    margin-top: 8px;
  }
</style>
