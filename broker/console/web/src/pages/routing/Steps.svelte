<script lang="ts">
  // The shares through which a trial goes, with the current one marked.
  import { routingText } from '../../text/routing'

  let { share, steps }: { share: number; steps: number[] } = $props()

  const text = $derived(routingText().trial)
  const shares = $derived([...new Set([share, ...steps])].sort((one, other) => one - other))
</script>

<ol class="small" aria-label={text.steps}>
  {#each shares as step (step)}
    <li class={{ reached: step <= share }} aria-current={step === share ? 'step' : undefined}>
      {step === 0 ? text.shadow : `${step} %`}
    </li>
  {/each}
  <li>{text.done}</li>
</ol>

<style>
  ol {
    display: flex;
    gap: 4px;
  }

  li {
    flex: 1;
    padding-top: 4px;
    color: var(--muted);
    border-top: 6px solid var(--line);
  }

  .reached {
    border-color: var(--accent);
  }

  [aria-current] {
    color: var(--text);
    font-weight: 600;
  }
</style>
