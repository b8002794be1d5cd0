<script lang="ts">
  // The redo of a change or a subscription. It can confirm only the request of a finished dry run.
  import { onDestroy, untrack } from 'svelte'

  import { call, type Schemas } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import { Rehearsal } from '../../rehearsal.svelte'
  import { toLocal, toUtc } from '../../search/query.svelte'
  import { session } from '../../session.svelte'
  import { redoText } from '../../text/redo'
  import Dialog from '../../ui/Dialog.svelte'
  import Field from '../../ui/Field.svelte'
  import Refusal from '../../ui/Refusal.svelte'
  import { offersFor, type Offers } from './offers'
  import Option from './Option.svelte'
  import PluginRedo, { PLUGIN_REDO } from './PluginRedo.svelte'
  import Result from './Result.svelte'
  import { takeSteps, type Options, type Subject, type Sums } from './steps'
  import Ways from './Ways.svelte'

  interface Props {
    of: Subject
    /** The suggested start for a subscription. */
    from?: string
    /** Changes with the subject's routing, which outdates a dry run. */
    revision: string | number
    onclose: () => void
  }

  let { of, from, revision, onclose }: Props = $props()

  const text = $derived(redoText())
  let subject = $state.raw(untrack(() => of))
  let options = $state.raw<Options>(untrack(() => ({ from })))
  let offers = $state.raw<Offers>({})
  /** The rolled-back changes that the subject corrects. */
  let corrected = $state.raw<number[]>([])
  let pluginRedo = $state.raw<Schemas['RedoTask']>()

  const deed = new Deed()
  let isStarted = $state(false)
  let done = $state.raw<Sums>()
  const closed = new AbortController()
  onDestroy(() => closed.abort())

  const preview = new Rehearsal<Sums>(
    () => (isStarted || pluginRedo ? undefined : JSON.stringify([subject, options, revision])),
    async (show, signal) => {
      await readSubject(subject, signal)
      if (pluginRedo || signal.aborted) return

      const sums = await takeSteps(subject, { ...options, dry_run: true }, show, signal)
      if (!signal.aborted) offers = offersFor(sums, options, offers)
    },
  )

  const code = $derived(preview.problem?.code)
  const sums = $derived(isStarted ? done : preview.value)
  const isRunning = $derived(isStarted ? deed.isBusy : !preview.isDone && !code)
  const name = $derived('change' in subject ? '' : `${subject.topic}/${subject.subscription}`)

  // The field must stay while the user types, although that ends the error.
  $effect(() => {
    if (code === 'missing_field') offers = { ...untrack(() => offers), from: true }
  })

  /** Reads what to show before the dry run. A redo does not need the right to read it. */
  async function readSubject(path: Subject, signal: AbortSignal): Promise<void> {
    if ('change' in path) {
      const change = await call('get', '/v1/changes/{change}', { path, signal }).catch(() => {})
      if (change?.state === 'promoted') corrected = change.corrects?.toReversed() ?? []
    } else {
      const task = await call('get', PLUGIN_REDO, { path, signal }).catch(() => {})
      if (task?.state === 'running' && !task.dry_run) pluginRedo = task
    }
  }

  function choose(changed: Options): void {
    options = { ...options, ...changed }
  }

  /** Forgets the options, which were chosen for other events. */
  function startOver(next: Subject, role?: Options['role']): void {
    subject = next
    options = { role }
    offers = {}
    corrected = []
  }

  async function redo(): Promise<void> {
    isStarted = true
    done = undefined
    const request = { ...options, dry_run: false }
    await deed.run(() => takeSteps(subject, request, (sums) => (done = sums), closed.signal))
    session.changes += 1
  }

  function countAgain(): void {
    isStarted = false
    deed.problem = undefined
    preview.repeat()
  }
</script>

<Dialog
  title={'change' in subject ? text.ofChange(subject.change) : text.ofSubscription(name)}
  submit={text.submit}
  {deed}
  isReady={preview.isDone && !!sums?.changed}
  isDanger={!!options.destroy?.length}
  isWide
  {onclose}
  onsubmit={isStarted || pluginRedo ? undefined : redo}
>
  {#if pluginRedo && 'topic' in subject}
    <PluginRedo path={subject} found={pluginRedo} />
  {:else}
    {#if !isStarted}
      {#if corrected.length > 0}
        <div class="row wrap">
          <p class="warn">{text.corrects}</p>
          {#each corrected as change (change)}
            <button type="button" class="button" onclick={() => startOver({ change })}>
              {text.ofChange(change)}
            </button>
          {/each}
        </div>
      {/if}
      <p class="muted small">{text.what}</p>
      {#if options.role || code === 'change_superseded'}
        <p>{text.superseded}</p>
        {#each ['mistake', 'fix'] as const as role (role)}
          <Option
            words={text.ways[role]}
            group="role"
            checked={options.role === role}
            onchange={() => startOver(subject, role)}
          />
        {/each}
      {/if}
      {#if name || offers.from}
        <Field label={text.from} help={text.fromWhy}>
          <input
            type="datetime-local"
            step="1"
            max="9999-01-01T00:00"
            bind:value={
              () => toLocal(options.from ?? ''), (local) => choose({ from: toUtc(local) })
            }
          />
        </Field>
      {/if}
    {/if}

    {#if isRunning}
      <label>
        {isStarted ? text.running : text.counting}
        <progress max={sums?.total || 1} value={sums?.processed ?? 0}></progress>
      </label>
    {/if}
    {#if code === 'missing_field' || code === 'event_not_kept'}
      <p role="status">{text[code]}</p>
    {:else if preview.problem}
      {#if code !== 'change_superseded'}<Refusal problem={preview.problem} />{/if}
    {:else if sums && (isStarted || preview.isDone)}
      <Result counts={sums} phase={!isStarted ? 'dry' : sums.next ? 'unfinished' : 'done'} />
      {#if sums.repeated}<p class="warn small">{text.sameIds}</p>{/if}
    {:else if sums?.obstacle}
      <p class="warn small">{sums.obstacle}</p>
    {/if}
    {#if deed.problem}<p class="warn">{text.unfinished}</p>{/if}

    {#if !isStarted}<Ways {offers} {options} {choose} />{/if}
    {#if !isRunning && (isStarted || code !== 'change_superseded')}
      <div>
        <button type="button" class="button small" onclick={countAgain}>{text.again}</button>
      </div>
    {/if}
    {#if name && !isStarted}
      <p class="muted small">{text.plugin.only} <code>millrace plugin redo --on {name}</code></p>
    {/if}
  {/if}
</Dialog>

<style>
  progress {
    display: block;
    width: 100%;
    margin-top: 8px;
  }
</style>
