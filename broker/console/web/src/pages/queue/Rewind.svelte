<script lang="ts">
  import { call } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import type { Queue } from '../../figures'
  import { duration } from '../../language.svelte'
  import { Rehearsal } from '../../rehearsal.svelte'
  import { historyText } from '../../text/history'
  import { redoText } from '../../text/redo'
  import { told } from '../../told.svelte'
  import Dialog from '../../ui/Dialog.svelte'
  import Field from '../../ui/Field.svelte'
  import Refusal from '../../ui/Refusal.svelte'
  import TimeInput from '../../ui/TimeInput.svelte'

  let { queue, onclose }: { queue: Queue; onclose: () => void } = $props()

  const REWIND = '/v1/queues/{queue}/rewind'

  const text = $derived(historyText().rewind)
  const deed = new Deed()
  const choices = $derived(
    [300, 900, 3_600, 21_600, 86_400].filter((some) => some < queue.rewind_seconds),
  )
  const most = $derived(queue.rewind_seconds)
  // svelte-ignore state_referenced_locally
  let ago = $state(Math.min(300, most))
  let until = $state('')

  // The start is fixed when it is chosen, so that the rewind covers the period that was counted.
  const to = $derived(new Date(Date.now() - ago * 1_000).toISOString())
  const period = $derived({ to, until: until || undefined })

  const preview = new Rehearsal<number>(
    () => JSON.stringify(period),
    async (show, signal) => {
      const body = { ...period, dry_run: true }
      const options = { path: { queue: queue.name }, body, signal, isQuestion: true }
      show((await call('post', REWIND, options)).rewound)
    },
  )

  async function rewind() {
    const isDone = await deed.run(async () => {
      const { rewound } = await call('post', REWIND, { path: { queue: queue.name }, body: period })
      told.say(text.done(rewound))
    })
    if (isDone) onclose()
  }
</script>

<!-- An older node refuses the dry run, but can still rewind. -->
<Dialog
  title={text.title}
  submit={historyText().resend.submit(preview.value ?? 0)}
  isReady={!!preview.value || !!preview.problem}
  {deed}
  {onclose}
  onsubmit={rewind}
>
  <p class="muted">{text.why(queue.counters?.rewindable ?? 0)}</p>
  <Field label={text.since}>
    <select bind:value={ago}>
      {#each [...choices, most] as some (some)}<option value={some}>
          {duration(some)}
        </option>{/each}
    </select>
  </Field>
  <Field label={text.until} help={text.untilHelp}><TimeInput bind:value={until} /></Field>
  {#if preview.problem}
    <Refusal problem={preview.problem} />
  {:else}
    <p role="status">
      <strong>{preview.isDone ? text.count(preview.value ?? 0) : redoText().counting}</strong>
    </p>
  {/if}
</Dialog>
