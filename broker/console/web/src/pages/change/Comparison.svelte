<script lang="ts">
  // The panel with the impact of a stored change.
  import { link } from '../../route.svelte'
  import { changesText } from '../../text/changes'
  import { routingText } from '../../text/routing'
  import Refusal from '../../ui/Refusal.svelte'
  import { impactOf } from './changes'
  import Impact from './Impact.svelte'

  let { number }: { number: number } = $props()

  const text = $derived(changesText().impact)
  const impact = impactOf(() => number)
</script>

<section class="panel" aria-labelledby="impact">
  <div class="row spread wrap">
    <h2 id="impact">{text.title}</h2>
    <div class="row">
      <a class="button small" href={link(['topology'], { change: String(number) })}>
        {text.inTopology}
      </a>
      <button
        class="button small"
        disabled={!impact.isDone && !impact.problem}
        onclick={() => impact.repeat()}
      >
        {routingText().backtest.again}
      </button>
    </div>
  </div>
  {#if impact.problem}<Refusal problem={impact.problem} />
  {:else if impact.value}<Impact impact={impact.value} />
  {:else}<p class="muted small" role="status">{text.comparing}</p>{/if}
</section>

<style>
  section {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 12px;
    padding: 14px 18px 16px;
  }
</style>
