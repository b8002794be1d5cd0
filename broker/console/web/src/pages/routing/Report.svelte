<script lang="ts" module>
  /** The events of a backtest with the same kind of change. */
  export interface Group {
    title: string
    examples: number[]
  }
</script>

<script lang="ts">
  // The report of a backtest: moves, edits by path and failures. Each group opens its examples.
  import type { Schemas } from '../../api/client'
  import { whole } from '../../language.svelte'
  import { routingText } from '../../text/routing'
  import Unknowns from '../../ui/Unknowns.svelte'
  import { isSame } from './draft.svelte'

  interface Props {
    report: Schemas['BacktestReport']
    /** The gaps that the page already shows. */
    stated: Schemas['Unknowns']
    isAdmission: boolean
    chosen?: Group
    onchoose: (group: Group) => void
  }

  let { report, stated, isAdmission, chosen, onchoose }: Props = $props()

  const ROWS = 8

  const text = $derived(routingText().backtest)
  const { rerouted, edited, newly_failing: failing, newly_passing: passing } = $derived(report)
  const undelivered = $derived(
    rerouted.routes.reduce((sum, { to, count }) => sum + (to.length === 0 ? count : 0), 0),
  )
  const parts = $derived(
    [
      { name: text.undelivered, count: undelivered, tone: 'bad' },
      { name: text.moved, count: rerouted.count - undelivered, tone: 'warn' },
      { name: text.edited, count: edited.count, tone: 'accent' },
      { name: isAdmission ? text.refused : text.failing, count: failing.count, tone: 'bad' },
      { name: text.passing, count: passing.count, tone: 'good' },
      { name: text.same, count: report.same, tone: 'same' },
    ].filter((part) => part.count),
  )
  const groups = $derived([
    ...failing.reasons.map((one) => ({ ...one, tone: 'bad', title: text.fails(one) })),
    ...rerouted.routes.map((one) => ({
      ...one,
      tone: one.to.length > 0 ? 'warn' : 'bad',
      title: text.moves(one),
    })),
    ...(edited.paths ?? []).map((one) => ({ ...one, tone: 'accent', title: text.edits(one) })),
    ...passing.reasons.map((one) => ({ ...one, tone: 'good', title: text.passes(one.code) })),
  ])
  let isWhole = $state(false)
</script>

<div class="bar" aria-hidden="true">
  {#each parts as { name, count, tone } (name)}<i class={tone} style:flex-grow={count}></i>{/each}
</div>
<ul class="row wrap small totals">
  {#each parts as { name, count, tone } (name)}
    <li class="row"><i class="dot {tone}"></i><b class="number">{whole(count)}</b> {name}</li>
  {/each}
  {#if report.filtered}<li class="muted">{text.filtered(whole(report.filtered))}</li>{/if}
</ul>

{#if groups.length > 0}
  <ul class="groups">
    {#each isWhole ? groups : groups.slice(0, ROWS) as group, at (at)}
      <li>
        <button
          type="button"
          aria-pressed={chosen?.title === group.title}
          disabled={!!group.timers?.length}
          onclick={() => onchoose(group)}
        >
          <b class="number {group.tone}">{whole(group.count)}</b>
          <span class="title">
            {group.title}
            {#if group.timers?.length}<span class="muted">{text.timers(group.timers)}</span>{/if}
          </span>
          {#if !group.timers?.length}<span class="small accent">{text.examples}</span>{/if}
        </button>
      </li>
    {/each}
  </ul>
  {#if groups.length > ROWS && !isWhole}
    <button type="button" class="link small more" onclick={() => (isWhole = true)}>
      {text.more(groups.length - ROWS)}
    </button>
  {/if}
{/if}
{#if edited.other_paths}<p class="small muted">{text.otherPaths(whole(edited.other_paths))}</p>{/if}
{#if groups.some((one) => one.timers?.length)}<p class="small muted">{text.windows}</p>{/if}
{#if report.state}<p class="small muted">{text.emptyState}</p>{/if}
{#if isAdmission}<p class="small muted">{text.admittedOnly}</p>{/if}
<Unknowns unknown={report.unknown?.filter((gap) => !stated.some((other) => isSame(gap, other)))} />

<style>
  .bar {
    display: flex;
    gap: 2px;
    height: 8px;
    overflow: hidden;
    border-radius: 4px;
  }

  i {
    min-width: 3px;
    background: currentColor;
  }

  .same {
    color: var(--edge);
  }

  .accent {
    color: var(--accent);
  }

  .dot {
    width: 8px;
    height: 8px;
    border-radius: 2px;
  }

  .totals {
    gap: 4px 18px;
  }

  .totals li {
    gap: 6px;
  }

  .groups button {
    display: grid;
    grid-template-columns: 52px minmax(0, 1fr) auto;
    gap: 12px;
    align-items: baseline;
    width: 100%;
    padding: 7px 8px;
    font-size: 13px;
    text-align: left;
    border-top: 1px solid var(--line);
  }

  .groups button:enabled:hover,
  [aria-pressed='true'] {
    background: var(--hover);
  }

  .groups button:disabled {
    cursor: default;
  }

  .groups b {
    text-align: right;
  }

  .title {
    display: -webkit-box;
    overflow: hidden;
    overflow-wrap: anywhere;
    -webkit-box-orient: vertical;
    -webkit-line-clamp: 3;
    line-clamp: 3;
  }

  .more {
    justify-self: start;
  }
</style>
