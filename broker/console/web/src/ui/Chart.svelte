<script lang="ts" module>
  import type { Sample } from '../past.svelte'

  export interface Line {
    name: string
    points: Sample[]
    color: string
    /** Drawn only if it leaves zero, so that a healthy chart has no red line. */
    isFailure?: boolean
  }
</script>

<script lang="ts">
  // A few hundred points of the last minutes, drawn as SVG: that takes its colours from the page,
  // and needs no library.
  import { duration, language, short, time } from '../language.svelte'

  interface Props {
    lines: Line[]
    /** How much time the width stands for, in milliseconds. */
    span: number
    height?: number
    /** How values are written. */
    write?: (value: number) => string
    label: string
  }

  let { lines, span, height = 180, write = short, label }: Props = $props()

  const LEFT = 44
  const BOTTOM = 22
  const TOP = 8

  let width = $state(600)
  let pointer = $state<number>()

  const known = $derived(lines.map((line) => line.points.filter((one) => !Number.isNaN(one.value))))
  const end = $derived(Math.max(...known.map((points) => points.at(-1)?.at ?? 0)))
  // Counts are whole, and so is the middle of the axis then.
  const least = $derived(write(0.5) === write(1) ? 2 : 1)
  const top = $derived(round(Math.max(least, ...known.flat().map((point) => point.value))))
  const floor = $derived(height - BOTTOM)
  const x = (at: number) => width - (end - at) * ((width - LEFT) / span)
  const y = (value: number) => floor - (value / top) * (floor - TOP)
  const minutes = $derived(span / 60_000)
  const parts = $derived(width < 420 ? 2 : minutes < 5 ? (minutes < 1 ? 3 : 4) : 5)
  const marks = $derived(Array.from({ length: parts }, (_, at) => (at + 1) / parts))
  const looked = $derived(
    pointer === undefined ? undefined : end - (width - pointer) * (span / (width - LEFT)),
  )

  const isQuiet = (line: Line) => line.isFailure && !line.points.some((one) => one.value > 0)

  /** The next round number that the axis can end at. */
  function round(value: number): number {
    const size = 10 ** Math.floor(Math.log10(value))
    const steps = [1, 2, 4, size > 1 ? 5 : 8, 10]
    return steps.map((step) => step * size).find((step) => step >= value) ?? 20 * size
  }

  function path(points: Sample[]): string {
    let isBroken = true
    return points
      .map((point) => {
        if (Number.isNaN(point.value)) {
          isBroken = true
          return ''
        }
        const step = `${isBroken ? 'M' : 'L'}${x(point.at).toFixed(1)} ${y(point.value).toFixed(1)}`
        isBroken = false
        return step
      })
      .join('')
  }

  function nearest(points: Sample[], at: number): Sample | undefined {
    const distance = (point: Sample) => Math.abs(point.at - at)
    return points.reduce<Sample | undefined>(
      (best, point) => (!best || distance(point) < distance(best) ? point : best),
      undefined,
    )
  }
</script>

<figure>
  <figcaption class="row wrap small">
    {#each lines as line, index (line.name)}
      {const point = $derived(looked ? nearest(known[index]!, looked) : known[index]!.at(-1))}
      <span class="row">
        <i class={{ dashed: index === 1 }} style:color={isQuiet(line) ? 'var(--edge)' : line.color}
        ></i>
        <span class="muted">{line.name}</span>
        <b class="number">{point ? write(point.value) : '–'}</b>
      </span>
    {/each}
    {#if looked}<span class="muted number when">{time(looked)}</span>{/if}
  </figcaption>
  <div
    class="plot"
    bind:clientWidth={width}
    role="img"
    aria-label={label}
    onpointermove={(event) => {
      const at = event.clientX - event.currentTarget.getBoundingClientRect().left
      pointer = at > LEFT ? at : undefined
    }}
    onpointerleave={() => (pointer = undefined)}
  >
    <svg {width} {height} aria-hidden="true">
      {#each [0, 0.5, 1] as share (share)}
        <line class="grid" x1={LEFT} x2={width} y1={y(top * share)} y2={y(top * share)} />
        <text x={LEFT - 8} y={y(top * share) + 4} text-anchor="end">{write(top * share)}</text>
      {/each}
      {#each marks as share (share)}
        <text
          x={width - (width - LEFT) * share}
          y={height - 4}
          text-anchor={share === 1 ? 'start' : 'middle'}
        >
          −{duration(minutes * 60 * share)}
        </text>
      {/each}
      <text x={width} y={height - 4} text-anchor="end">{language.text.now}</text>
      {#each lines as line, index (line.name)}
        {#if !isQuiet(line)}<path
            d={path(line.points)}
            class={{ dashed: index === 1 }}
            style:stroke={line.color}
          />{/if}
      {/each}
      {#if looked}
        <line class="pointer" x1={pointer} x2={pointer} y1={TOP} y2={floor} />
      {/if}
    </svg>
  </div>
</figure>

<style>
  figcaption {
    gap: 4px 20px;
    min-height: 20px;
  }

  i {
    width: 14px;
    border-top: 2px solid;
  }

  .dashed {
    border-top-style: dashed;
    stroke-dasharray: 5 3;
  }

  b {
    font-weight: 600;
    min-width: 36px;
  }

  .when {
    margin-left: auto;
  }

  .plot {
    margin-top: 8px;
    overflow: hidden;
  }

  svg {
    display: block;
  }

  text {
    font: 11px var(--sans);
    font-variant-numeric: tabular-nums;
    fill: var(--muted);
  }

  .grid {
    stroke: var(--line);
  }

  .pointer {
    stroke: var(--edge);
  }

  path {
    fill: none;
    stroke-width: 1.75;
    stroke-linejoin: round;
  }
</style>
