<script lang="ts">
  import { call, indented, RawJson, type Schemas } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import { language } from '../../language.svelte'
  import { configOf } from '../../settings'
  import { told } from '../../told.svelte'
  import { isJson } from '../../ui/Compose.svelte'
  import Confirm from '../../ui/Confirm.svelte'
  import Dialog from '../../ui/Dialog.svelte'
  import Field from '../../ui/Field.svelte'

  interface Props {
    schedule?: Schemas['Schedule']
    onclose: () => void
  }

  let { schedule, onclose }: Props = $props()

  const text = $derived(language.text.schedules)
  const deed = new Deed()

  // The form begins with the schedule as it is, and then belongs to whoever types.
  // svelte-ignore state_referenced_locally
  const before = schedule
  const to = (before?.to ?? {}) as { queue?: string; topic?: string }
  const event = (before?.event ?? { type: 'report.due' }) as Record<string, unknown>

  let name = $state(before?.name ?? '')
  let way = $state<'cron' | 'every'>(before?.every_seconds ? 'every' : 'cron')
  let cron = $state(before?.cron ?? '0 9 * * MON-FRI')
  let seconds = $state(before?.every_seconds ?? 60)
  let zone = $state(before?.time_zone ?? Intl.DateTimeFormat().resolvedOptions().timeZone)
  let kind = $state<'queue' | 'topic'>(to.queue ? 'queue' : 'topic')
  let place = $state(to.queue ?? to.topic ?? '')
  let json = $state(indented(event))
  let isLeaving = $state(false)

  async function save() {
    const time = way === 'cron' ? { cron, time_zone: zone } : { every_seconds: seconds }
    const { cron: _, every_seconds: __, ...kept } = before ? configOf(before) : {}
    const body = { ...kept, ...time, to: { [kind]: place }, event: new RawJson(json) }
    const headers: Record<string, string> = before
      ? { 'if-match': `"${before.version}"` }
      : { 'if-none-match': '*' }
    const path = { schedule: name }
    const isDone = await deed.run(() =>
      call('put', '/v1/schedules/{schedule}', { path, body, headers }),
    )
    if (!isDone) return
    told.say(language.text.settings.saved)
    onclose()
  }

  async function remove() {
    await call('delete', '/v1/schedules/{schedule}', { path: { schedule: name } })
    onclose()
    return language.text.queues.deleted(name)
  }
</script>

<Dialog
  title={before?.name ?? text.create}
  {deed}
  isReady={name !== '' && place !== '' && isJson(json)}
  {onclose}
  onsubmit={save}
>
  {#if !before}
    <Field label={language.text.queues.name}>
      <input bind:value={name} required autocomplete="off" spellcheck="false" />
    </Field>
  {/if}
  <div class="row" role="radiogroup" aria-label={text.when}>
    <label class="row"><input type="radio" bind:group={way} value="cron" />{text.atTimes}</label>
    <label class="row"><input type="radio" bind:group={way} value="every" />{text.again}</label>
  </div>
  {#if way === 'cron'}
    <div class="pair">
      <Field label="cron" help={text.cronHelp}>
        <input class="mono" bind:value={cron} required autocomplete="off" spellcheck="false" />
      </Field>
      <Field label={text.zone}>
        <input bind:value={zone} required autocomplete="off" spellcheck="false" />
      </Field>
    </div>
  {:else}
    <Field label={text.seconds} help={text.secondsHelp}>
      <input type="number" min="1" bind:value={seconds} required />
    </Field>
  {/if}
  <div class="pair place">
    <Field label={text.to}>
      <select bind:value={kind}>
        <option value="topic">{language.text.topics.topic}</option>
        <option value="queue">{language.text.topics.queue}</option>
      </select>
    </Field>
    <Field label={language.text.queues.name}>
      <input
        bind:value={place}
        required
        autocomplete="off"
        spellcheck="false"
        placeholder="orders"
      />
    </Field>
  </div>
  <Field label={text.event} help={isJson(json) ? text.eventHelp : language.text.settings.broken}>
    <textarea bind:value={json} rows="6" spellcheck="false"></textarea>
  </Field>
  {#if before}
    <div>
      <button type="button" class="button small danger" onclick={() => (isLeaving = true)}>
        {text.delete}
      </button>
    </div>
  {/if}
</Dialog>

{#if isLeaving}
  <Confirm
    title={text.delete}
    why={text.deleteWhy}
    {name}
    submit={language.text.actions.remove}
    run={remove}
    onclose={() => (isLeaving = false)}
  />
{/if}

<style>
  .pair {
    display: grid;
    grid-template-columns: 1fr 1fr;
    gap: 16px;
  }

  .place {
    grid-template-columns: 1fr 2fr;
  }

  .row {
    gap: 8px 18px;
  }

  label.row {
    gap: 8px;
  }
</style>
