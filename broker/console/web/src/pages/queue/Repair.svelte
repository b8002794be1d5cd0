<script lang="ts">
  // Counts a selection of dead letters, then redrives or deletes those that it counted.
  import { onMount, untrack } from 'svelte'

  import { call } from '../../api/client'
  import { language, whole } from '../../language.svelte'
  import { Scan } from '../../search/scan.svelte'
  import ScanStatus from '../../search/ScanStatus.svelte'
  import { session } from '../../session.svelte'
  import { incidents } from '../../text/incidents'
  import { told } from '../../told.svelte'
  import Dialog from '../../ui/Dialog.svelte'
  import Field from '../../ui/Field.svelte'
  import Refusal from '../../ui/Refusal.svelte'
  import { causeText, LetterCount, type Action, type Selection } from './letters.svelte'

  interface Props {
    queue: string
    action: Action
    selection: Selection
    onclose: () => void
  }

  const props: Props = $props()
  // A request in flight can outlive the dialog and its props.
  const { queue, action, selection, onclose } = untrack(() => ({ ...props }))

  const GROUPS_SHOWN = 5

  const text = $derived(incidents().letters)
  const words = $derived(text[action])
  let to = $state('')
  let typed = $state('')
  let processed = $state(0)
  let skipped = $state(0)
  let isStopping = $state(false)
  let isOpen = true

  const count = new LetterCount(queue, selection)
  const repair = new Scan(
    (after) => {
      const dead_letter = { ...selection.dead_letter, to_sequence: count.lastSequence }
      const body = { ...selection, dead_letter, after, to: to.trim() || undefined }
      return call('post', `/v1/queues/{queue}/dead-letters/${action}`, {
        path: { queue },
        body,
        isPart: true,
      })
    },
    (page) => {
      processed += page.processed
      skipped += page.skipped
      return isOpen && !isStopping
    },
  )

  const hasStarted = $derived(repair.state !== 'stopped' || repair.scanned > 0)
  const needsName = $derived(action === 'purge' && count.total > 1)
  const isReady = $derived(
    count.state === 'done' && count.total > 0 && (!needsName || typed === queue),
  )
  const missed = $derived(repair.state === 'done' ? count.total - processed - skipped : 0)

  onMount(() => {
    void count.resume()
    return () => {
      isOpen = false
      count.cancel()
    }
  })

  async function run() {
    isStopping = false
    await repair.resume()
    session.changes += 1
    const isComplete = repair.state === 'done' && skipped === 0 && processed >= count.total
    if (isComplete || !isOpen) told.say(incidents().letters[action].done(processed, count.total))
    if (isComplete && isOpen) onclose()
  }
</script>

<Dialog
  title={words.title}
  submit={hasStarted ? incidents().search.resume : words.submit(count.total)}
  isDanger={action === 'purge'}
  {isReady}
  {onclose}
  onsubmit={repair.state === 'stopped' ? run : undefined}
>
  {#if hasStarted}
    <p role="status">{words.done(processed, count.total)}</p>
    <progress max={count.total} value={processed} aria-label={words.title}></progress>
    {#if skipped}<p class="warn">{words.skipped(skipped)}</p>{/if}
    {#if missed > 0}<p class="warn">
        {(repair.remaining ? text.heldBack : text.gone)(missed)}
      </p>{/if}
    {#if repair.state === 'running'}
      <button
        type="button"
        class="button"
        disabled={isStopping}
        onclick={() => (isStopping = true)}
      >
        {incidents().search.stop}
      </button>
    {/if}
  {:else}
    <div>
      <ScanStatus scan={count} summary={text.count(count.total)} />
      {#each count.groups.slice(0, GROUPS_SHOWN) as { cause, count: letters, details } (cause)}
        {const detail = $derived(details.size === 1 ? [...details.keys()][0] : undefined)}
        <p class="small">{whole(letters)} × {causeText({ ...cause, detail })}</p>
      {/each}
      {#if count.groups.length > GROUPS_SHOWN}
        <p class="small muted">{language.text.overview.more(count.groups.length - GROUPS_SHOWN)}</p>
      {/if}
    </div>
    <p class="muted">{words.why}</p>
    {#if action === 'redrive'}
      {const { redriveTo, redriveToHelp, sources } = $derived(language.text.queues)}
      <Field label={redriveTo} help={redriveToHelp}>
        <input bind:value={to} autocomplete="off" spellcheck="false" placeholder={sources} />
      </Field>
    {:else if needsName}
      <Field label={language.text.actions.typeName(queue)}>
        <input bind:value={typed} autocomplete="off" spellcheck="false" />
      </Field>
    {/if}
  {/if}
  {#if repair.problem}<Refusal problem={repair.problem} />{/if}
</Dialog>

<style>
  p {
    overflow-wrap: anywhere;
  }

  progress {
    width: 100%;
  }

  button {
    justify-self: end;
  }
</style>
