<script lang="ts" generics="T">
  // What a live answer shows before it comes, when it is refused, and when it stops coming.
  import type { Snippet } from 'svelte'

  import { duration, language } from '../language.svelte'
  import { attention, type Live } from '../live.svelte'
  import Refusal from './Refusal.svelte'

  interface Props {
    of: Live<T>
    children: Snippet<[T]>
    /** About how high the answer will be, so that nothing jumps. */
    height?: number
  }

  let { of, children, height = 120 }: Props = $props()

  const age = $derived(Math.max(0, attention.now - of.at) / 1_000)
</script>

{#if of.data !== undefined}
  {#if of.problem}
    <p class="stale small" role="status">
      {language.text.state.stale(duration(age))} <code>{of.problem.code}</code>
    </p>
  {/if}
  <div class={{ old: of.problem }}>{@render children(of.data)}</div>
{:else if of.problem}
  <Refusal problem={of.problem} isQuestion />
{:else}
  <div class="skeleton" style:height="{height}px" role="status">
    <span class="hidden">{language.text.state.loading}</span>
  </div>
{/if}

<style>
  .old {
    opacity: 0.55;
  }

  .stale {
    padding: 6px 16px;
    margin-bottom: 12px;
    color: var(--warn);
    background: var(--warn-tint);
    border-radius: 8px;
  }

  .skeleton {
    border-radius: 10px;
    background: var(--hover);
    /* What comes at once never flashes. */
    animation: appear 0.3s 0.25s both;
  }

  @keyframes appear {
    from {
      opacity: 0;
    }
  }
</style>
