<script lang="ts">
  // What another version would have done with the last events.
  import type { Schemas } from '../../api/client'
  import { language, percent, whole } from '../../language.svelte'
  import { link } from '../../route.svelte'

  let { report, topic }: { report: Schemas['BacktestReport']; topic: string } = $props()

  const text = $derived(language.text.plugins)
  const parts = $derived([
    [text.same, report.same, 'same'],
    [text.elsewhere, report.rerouted.count, 'warn'],
    [text.edited, report.edited.count, 'accent'],
    [text.failing, report.newly_failing.count, 'bad'],
    [text.passing, report.newly_passing.count, 'good'],
  ] as const)
  const total = $derived(
    Math.max(
      1,
      parts.reduce((sum, [, count]) => sum + count, 0),
    ),
  )
  const fuel = $derived(report.fuel.from ? report.fuel.to / report.fuel.from : undefined)
  const names = (places: string[]) => places.join(', ') || text.nowhere
  const event = (sequence: number) =>
    link(['topics', topic], {
      tab: 'events',
      event: String(sequence),
      before: String(sequence + 1),
    })
</script>

<div class="bar" aria-hidden="true">
  {#each parts as [name, count, tone] (name)}
    {#if count}<i class={tone} style:flex-grow={count / total}></i>{/if}
  {/each}
</div>
<ul class="row wrap small">
  {#each parts as [name, count, tone] (name)}
    {#if count}
      <li class="row"><i class="dot {tone}"></i><b class="number">{whole(count)}</b> {name}</li>
    {/if}
  {/each}
  {#if fuel}<li class="muted">{text.fuel(percent(fuel))}</li>{/if}
</ul>

{#if report.redo}<p class="small muted">{text.redoWould(whole(report.redo.changed))}</p>{/if}
{#if report.state}<p class="small muted">{text.emptyState}</p>{/if}

{#if report.rerouted.count + report.edited.count + report.newly_failing.count > 0}
  <table class="list">
    <tbody>
      {#each report.rerouted.routes as route, at (at)}
        <tr>
          <td class="right"><b>{whole(route.count)}</b></td>
          <td class="grow cut">{names(route.from)} → {names(route.to)}</td>
          <td><a class="link small" href={event(route.examples[0]!)}>{text.example}</a></td>
        </tr>
      {/each}
      {#each report.edited.paths ?? [] as edit, at (at)}
        <tr>
          <td class="right"><b>{whole(edit.count)}</b></td>
          <td class="grow cut"><code>{edit.op} {edit.path}</code></td>
          <td><a class="link small" href={event(edit.examples[0]!)}>{text.example}</a></td>
        </tr>
      {/each}
      {#each report.newly_failing.reasons as reason, at (at)}
        <tr>
          <td class="right bad"><b>{whole(reason.count)}</b></td>
          <td class="grow cut"><code>{reason.code}</code> {reason.detail}</td>
          <td><a class="link small" href={event(reason.examples[0]!)}>{text.example}</a></td>
        </tr>
      {/each}
    </tbody>
  </table>
{/if}

<style>
  .bar {
    display: flex;
    gap: 2px;
    height: 8px;
    overflow: hidden;
    border-radius: 4px;
  }

  .bar i {
    min-width: 3px;
  }

  i {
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

  ul {
    gap: 4px 18px;
  }

  li {
    gap: 6px;
  }
</style>
