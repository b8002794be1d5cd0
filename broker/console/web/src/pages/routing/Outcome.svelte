<script lang="ts">
  // How the last rollout ended, with the offer to correct the events from before.
  import { time } from '../../language.svelte'
  import { attention } from '../../live.svelte'
  import { routingText } from '../../text/routing'
  import { replaced, type History } from './history'

  let { history, onredo }: { history: History; onredo?: () => void } = $props()

  /** How long an outcome is news, in milliseconds. */
  const SHOWN_FOR = 86_400_000

  const text = $derived(routingText())
  const [latest, before] = $derived(history.deployments)
  const isRollback = $derived(before?.state === 'rolled_back')
  const ended = $derived(replaced(history).number)
  const isNews = $derived(latest && attention.now - Date.parse(latest.at) < SHOWN_FOR)
</script>

{#if isNews && latest?.version && ended && ended !== latest.version}
  <div class={['outcome row spread wrap', { rollback: isRollback }]} role="status">
    <p>
      {#if isRollback}
        <strong>{text.outcome.rolledBack(ended, time(latest.at), latest.by)}</strong>
        {#if latest.reason}{text.outcome.because(latest.reason)}{/if}
        {text.outcome.again(latest.version)}
      {:else}
        <strong>{text.outcome.promoted(latest.version, time(latest.at))}</strong>
        {#if onredo}{text.outcome.earlier(ended)}{/if}
      {/if}
    </p>
    {#if onredo}
      <button class="button" onclick={onredo}>{text.outcome.redo}</button>
    {/if}
  </div>
{/if}

<style>
  .outcome {
    gap: 8px 18px;
    padding: 12px 18px;
    background: var(--tint);
    border-radius: 10px;
  }

  .rollback {
    background: var(--warn-tint);
  }

  p {
    flex: 1 1 280px;
    overflow-wrap: anywhere;
  }

  strong {
    font-weight: 600;
  }
</style>
