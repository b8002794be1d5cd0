<script lang="ts">
  import { call, indented, RawJson, type Schemas } from '../../api/client'
  import { oneOf } from '../../api/merge'
  import { language } from '../../language.svelte'
  import { scheduleText } from '../../text/schedules'
  import { isJson } from '../../ui/Compose.svelte'
  import Field from '../../ui/Field.svelte'
  import ResourceDialog from '../../ui/ResourceDialog.svelte'

  interface Props {
    schedule?: Schemas['Schedule']
    onclose: () => void
  }

  let { schedule, onclose }: Props = $props()

  const text = $derived(scheduleText())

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

  function put() {
    const time = way === 'cron' ? { cron, time_zone: zone } : { every_seconds: seconds }
    const body = {
      ...oneOf(['cron', 'every_seconds'], time),
      to: oneOf(['queue', 'topic'], { [kind]: place }),
      event: new RawJson(json),
    }
    return call('put', '/v1/schedules/{schedule}', { path: { schedule: name }, before, body })
  }

  const remove = () => call('delete', '/v1/schedules/{schedule}', { path: { schedule: name } })
</script>

<ResourceDialog
  section="schedules"
  {before}
  bind:name
  create={text.create}
  {put}
  removal={{ title: text.delete, why: text.deleteWhy, run: remove }}
  isReady={place !== '' && isJson(json)}
  {onclose}
>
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
</ResourceDialog>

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
