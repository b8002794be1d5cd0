<script lang="ts">
  // Edits a jq expression, and shows its result on the newest events of the topic while typing.
  import { call, compact, RawJson, type Schemas } from '../../api/client'
  import Editor from '../../editor/Editor.svelte'
  import { live, ONCE } from '../../live.svelte'
  import { stageOf, type Draft } from '../../pipeline'
  import { pluginText } from '../../text/plugins'
  import { isJson } from '../../ui/Compose.svelte'
  import Field from '../../ui/Field.svelte'
  import { COMPILING, pause } from './catalog'

  type Event = Schemas['CloudEvent']
  type Result = Schemas['PluginAnswer']

  interface Props {
    expression: string
    version: string
    /** The stored stage, whose pins the expression uses. */
    stored: Draft['stored']
    /** The earlier stages, whose outputs the expression receives. */
    before: Draft[]
    topic: string
    destinations: string[]
  }

  let { expression = $bindable(), version, stored, before, topic, destinations }: Props = $props()

  const EVENTS_MAX = 5
  const OUTPUTS_MAX = 5
  const LENGTH_MAX = 600

  const text = $derived(pluginText())
  let sample = $state('{"id": 1, "total": 250}')

  const newest = live(async (signal) => {
    const path = { topic }
    const now = await call('get', '/v1/topics/{topic}', { path, query: { usage: true }, signal })
    const first = Math.max(0, (now.counters?.published ?? 0) + 1 - EVENTS_MAX)
    const query = { from_sequence: first, limit: EVENTS_MAX }
    const options = { path, query, signal, isExact: true }
    const { items } = await call('get', '/v1/topics/{topic}/events', options)
    return items.map((one) => one.event).reverse()
  }, ONCE)
  const usesSample = $derived(newest.data?.length === 0 || !!newest.problem)

  /** Names the input of a preview, so that an outdated one is recognized. */
  const input = $derived(
    JSON.stringify([before, version, stored, expression, destinations, usesSample && sample]),
  )

  const preview = live(async (signal) => {
    const data = new RawJson(isJson(sample) ? sample : JSON.stringify(sample))
    let events = usesSample ? [{ data } as Event] : newest.data
    const asked = input
    const earlier = before.map(stageOf)
    if (!events) return undefined
    await pause(signal)
    for (const stage of earlier) {
      const results = await run(stage, events, signal)
      events = events.flatMap((event, at) => outputs(event, results[at]!)).slice(0, EVENTS_MAX)
    }
    const results = await run(stageOf({ version, text: expression, stored }), events, signal)
    return { asked, rows: events.map((event, at) => ({ event, result: results[at]! })) }
  }, ONCE)

  const faults = $derived(
    preview.problem
      ? [{ detail: preview.problem.errors[0]?.detail ?? preview.problem.message }]
      : [],
  )

  async function run(stage: ReturnType<typeof stageOf>, events: Event[], signal: AbortSignal) {
    if (events.length === 0) return []

    const { config, lookups } = stage
    const { results } = await call('post', '/v1/plugins/{plugin}/versions/{version}/try', {
      path: { plugin: stage.name, version: stage.version },
      body: { config, lookups, destinations, cases: events.map((event) => ({ event })) },
      signal,
      isQuestion: true,
      isExact: true,
      patience: COMPILING,
    })
    return results.map((one) => one.answer)
  }

  /** The events that the next stage receives. */
  function outputs(event: Event, result: Result): Event[] {
    if ('keep' in result) return result.keep ? [event] : []
    if ('to' in result) return result.to.length > 0 ? [event] : []
    if ('reject' in result) return []
    return result.outputs.map(({ attributes, data }) => {
      const replaced = data === undefined ? {} : { data, data_base64: null }
      const members = Object.entries({ ...event, ...attributes, ...replaced })
      return Object.fromEntries(members.filter(([, value]) => value !== null)) as Event
    })
  }

  function excerpt(data: unknown, otherwise: string) {
    const all = data instanceof RawJson ? compact(data.text) : otherwise
    return all.length > LENGTH_MAX ? `${all.slice(0, LENGTH_MAX)}…` : all
  }
</script>

<Editor bind:value={expression} label={text.expression} help={text.expressionHelp} {faults} />
{#if usesSample}
  <Field label={text.sample} help={newest.problem?.message ?? text.sampleHelp}>
    <input class="mono" bind:value={sample} spellcheck="false" autocomplete="off" />
  </Field>
{/if}
<div class="small preview" role="status" aria-label={text.preview}>
  {#if !preview.data && !preview.problem}
    <p class="muted">{text.compiling}</p>
  {:else if preview.data && !preview.problem}
    {const isOutdated = $derived(preview.data.asked !== input)}
    {#if isOutdated}<p class="muted updating">{text.updating}</p>{/if}
    <!-- Outdated rows keep their space, so that the form does not jump while typing. -->
    <ul style:visibility={isOutdated ? 'hidden' : undefined}>
      {#each preview.data.rows as { event, result }, at (at)}
        <li>
          <span class="mono muted">{excerpt(event.data, '')}</span>
          <div>
            {#if 'reject' in result}
              <p class="bad"><code>{result.reject.code}</code> {result.reject.detail}</p>
            {:else if 'outputs' in result}
              {#each result.outputs.slice(0, OUTPUTS_MAX) as output, place (place)}
                <p>
                  <span class="mono">{excerpt(output.data, text.sameData)}</span>
                  {#each output.to as name, index (index)}
                    <span class="tag accent">→ {name}</span>{' '}
                  {/each}
                  {#each Object.entries(output.attributes) as [name, value] (name)}
                    <span class="tag">{name}: {value ?? '–'}</span>{' '}
                  {/each}
                  {#if output.delay_ms}<span class="tag">+{output.delay_ms / 1_000} s</span>{/if}
                </p>
              {:else}
                <p class="muted">{text.dropped}</p>
              {/each}
              {#if result.outputs.length > OUTPUTS_MAX}
                <p class="muted">+{result.outputs.length - OUTPUTS_MAX}</p>
              {/if}
            {/if}
          </div>
        </li>
      {:else}
        <li class="muted">{text.noInput}</li>
      {/each}
    </ul>
  {/if}
</div>

<style>
  .updating {
    position: absolute;
    top: 6px;
  }

  .preview {
    position: relative;
    overflow-wrap: anywhere;
  }

  li {
    display: grid;
    grid-template-columns: minmax(0, 2fr) minmax(0, 3fr);
    gap: 16px;
    align-items: baseline;
    padding: 6px 0;
    border-top: 1px solid var(--line);
  }
</style>
