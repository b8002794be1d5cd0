<script lang="ts">
  // An alarm, and what it would have said.
  import { call, type Schemas } from '../../api/client'
  import { configOf, merge } from '../../api/merge'
  import { Deed } from '../../deed.svelte'
  import { SHOWN_MAX } from '../../figures'
  import { alarmsText } from '../../text/alarms'
  import { live, ONCE } from '../../live.svelte'
  import { Preview } from '../../preview.svelte'
  import { DEFAULT_ACCOUNT, session } from '../../session.svelte'
  import Field from '../../ui/Field.svelte'
  import Refusal from '../../ui/Refusal.svelte'
  import ResourceDialog from '../../ui/ResourceDialog.svelte'

  let { alarm, onclose }: { alarm?: Schemas['Alarm']; onclose: () => void } = $props()

  const text = $derived(alarmsText())
  const deed = new Deed()
  const series = live((signal) => call('get', '/v1/series', { signal }), ONCE)
  const query = { limit: SHOWN_MAX }
  const notifiers = live((signal) => call('get', '/v1/notifiers', { query, signal }), ONCE)

  // The form begins with the alarm as it is, and then belongs to whoever types.
  // svelte-ignore state_referenced_locally
  const before = alarm
  let name = $state(before?.name ?? '')
  let metric = $state(before?.metric ?? 'queue.oldest_seconds')
  let comparison = $state(before?.comparison ?? '>')
  let threshold = $state(before?.threshold ?? 900)
  let match = $state(before?.match ?? '*')
  let period = $state(before?.period_seconds ?? 60)
  let consecutive = $state(before?.consecutive ?? 1)
  let severity = $state(before?.severity ?? 'warning')
  let notify = $state(before?.notify ?? [])
  let note = $state(before?.note ?? '')
  const trial = new Preview<string>(body)

  // Nodes are the broker's, which is a thing of the default account.
  const me = live((signal) => call('get', '/v1/me', { signal }), ONCE)
  const isHome = $derived((session.account || me.data?.account) === DEFAULT_ACCOUNT)
  const own = $derived(
    (series.data?.items ?? []).filter(
      ({ object }) => isHome || !['group', 'node'].includes(object),
    ),
  )
  const names = $derived(own.map((one) => `${one.object}.${one.name}`).concat(metric))

  function body(): Schemas['AlarmConfig'] {
    // What was made of another series does not fit this one.
    const statistic = before?.metric === metric ? before.statistic : undefined
    const when = { period_seconds: period, consecutive }
    return { metric, statistic, comparison, threshold, match, severity, notify, note, ...when }
  }

  function choose(notifier: string, isChosen: boolean) {
    const names = notifiers.data?.items.map((one) => one.name) ?? []
    notify = names.filter((one) => (one === notifier ? isChosen : notify.includes(one)))
  }

  const put = () =>
    call('put', '/v1/alarms/{alarm}', { path: { alarm: name }, before, body: body() })

  async function check() {
    await trial.run(async () => {
      const config = merge(configOf(before), body())
      const found = await call('post', '/v1/alarms/check', { body: config, isQuestion: true })
      return text.tried(found.would_fire.length, found.objects)
    })
  }

  const remove = () => call('delete', '/v1/alarms/{alarm}', { path: { alarm: name } })
</script>

<ResourceDialog
  section="alarms"
  {before}
  bind:name
  nameField={{ input: { placeholder: 'backlog' } }}
  create={text.create}
  {put}
  removal={before?.version ? { title: text.delete, why: text.deleteWhy, run: remove } : undefined}
  {deed}
  {onclose}
>
  <Field label={text.series}>
    <select bind:value={metric}>
      {#each new Set(names) as one (one)}<option>{one}</option>{/each}
    </select>
  </Field>
  <div class="pair">
    <Field label={text.comparison}>
      <select bind:value={comparison}>
        {#each ['>', '>=', '<', '<='] as const as one (one)}<option>{one}</option>{/each}
      </select>
    </Field>
    <Field label={text.threshold}>
      <input type="number" step="any" bind:value={threshold} required />
    </Field>
  </div>
  <div class="pair">
    <Field label={text.period}>
      <input type="number" min="10" max="86400" step="10" bind:value={period} required />
    </Field>
    <Field label={text.consecutive}>
      <input type="number" min="1" max="60" bind:value={consecutive} required />
    </Field>
  </div>
  <Field label={text.match} help={text.matchHelp}>
    <input bind:value={match} required autocomplete="off" spellcheck="false" />
  </Field>
  <Field label={text.severity}>
    <select bind:value={severity}>
      {#each ['info', 'warning', 'critical'] as const as one (one)}
        <option value={one}>{text.severities[one]}</option>
      {/each}
    </select>
  </Field>
  <fieldset>
    <legend class="small">{text.tells}</legend>
    {#each notifiers.data?.items ?? [] as one (one.name)}
      <label class="row">
        <input
          type="checkbox"
          bind:checked={() => notify.includes(one.name), (isChosen) => choose(one.name, isChosen)}
          value={one.name}
        />{one.name}
      </label>
    {:else}
      <p class="muted small">{text.noNotifiers}</p>
    {/each}
  </fieldset>
  <Field label={text.note}>
    <input bind:value={note} autocomplete="off" />
  </Field>
  {#if trial.problem}<Refusal problem={trial.problem} />{/if}
  {#snippet actions()}
    <span class="row">
      <button type="button" class="button small" onclick={check}>{text.try}</button>
      <span class="small muted" role="status">{trial.value}</span>
    </span>
  {/snippet}
</ResourceDialog>

<style>
  .pair {
    display: grid;
    grid-template-columns: 1fr 1fr;
    gap: 16px;
  }

  fieldset {
    display: flex;
    flex-wrap: wrap;
    gap: 6px 18px;
    margin: 0;
    padding: 0;
    border: 0;
  }

  legend {
    margin-bottom: 6px;
    padding: 0;
    font-weight: 500;
  }
</style>
