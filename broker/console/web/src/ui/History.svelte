<script lang="ts" module>
  export interface Wanted {
    name: string
    /** As the API has it: `queue:orders`. */
    object: string
    series: string
    /** Whether the chart shows how fast a total grows. */
    isSpeed?: boolean
    color: string
    isFailure?: boolean
  }
</script>

<script lang="ts">
  // A chart of series, over the last minutes or as far back as the broker remembers.
  import { call, type Schemas } from '../api/client'
  import { samples } from '../figures'
  import { duration, language, short } from '../language.svelte'
  import { live } from '../live.svelte'
  import { curve, reach, type Sample } from '../past.svelte'
  import { isMoving, range, RANGES } from '../range.svelte'
  import Chart from './Chart.svelte'

  interface Props {
    title: string
    lines: Wanted[]
    height?: number
    write?: (value: number) => string
    /** Whether the chart beside it has the choice of the range. */
    isFollowing?: boolean
  }

  let { title, lines, height = 150, write = short, isFollowing = false }: Props = $props()

  /** So many points fill the width. */
  const POINTS = 180

  /** The fewest seconds between two points. */
  const STEP = 10

  const objects = $derived([...new Set(lines.map((line) => line.object))].join())
  const series = $derived([...new Set(lines.map((line) => line.series))].join())
  const past = live(async (signal) => {
    if (isMoving()) return undefined
    const step = Math.max(STEP, Math.round(range.span / 1_000 / POINTS))
    const from = new Date(Date.now() - range.span - step * 1_000).toISOString()
    const query = { object: objects, series, from, step }
    return call('get', '/v1/history', { query, signal })
  }, STEP * 1_000)

  const names = $derived(lines.map((line) => `${line.object} ${line.series}`))
  const span = $derived(isMoving() ? reach(10, ...names) : range.span)
  const drawn = $derived(
    lines.map((line, at) => ({
      ...line,
      points: isMoving() ? curve(names[at]!, span, 150, line.isSpeed) : remembered(past.data, line),
    })),
  )

  function remembered(past: Schemas['HistoryView'] | undefined, line: Wanted): Sample[] {
    const values = past?.objects[line.object]?.[line.series]
    if (!past || !values) return []
    const points = samples(past, values)
    if (!line.isSpeed) return points
    return points.slice(1).map((point, at) => {
      const grown = Math.max(0, point.value - points[at]!.value)
      return { at: point.at, value: grown / past.step_seconds }
    })
  }
</script>

<section class="panel">
  <div class="row spread">
    <h2>{title}</h2>
    {#if !isFollowing}
      <div class="row ranges" role="group" aria-label={language.text.range}>
        {#each RANGES as choice (choice)}
          <button
            class="small"
            aria-pressed={range.span === choice}
            onclick={() => (range.span = choice)}
          >
            {duration(choice / 1_000)}
          </button>
        {/each}
      </div>
    {/if}
  </div>
  <Chart label={title} {span} {height} {write} lines={drawn} />
</section>

<style>
  section {
    padding: 14px 18px 10px;
    min-width: 0;
  }

  .spread {
    flex-wrap: wrap;
    min-height: 26px;
    margin-bottom: 6px;
  }

  .ranges {
    gap: 2px;
  }

  button {
    padding: 3px 8px;
    white-space: nowrap;
    border-radius: 6px;
    color: var(--muted);
  }

  button:hover {
    background: var(--hover);
  }

  button[aria-pressed='true'] {
    color: var(--text);
    background: var(--hover);
    font-weight: 500;
  }
</style>
