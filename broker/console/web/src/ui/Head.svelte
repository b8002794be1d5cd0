<script lang="ts">
  // The head of a column that sorts the list. The address keeps the choice.
  import { router } from '../route.svelte'
  import Icon from './Icon.svelte'

  interface Props {
    by: string
    label: string
    /** Numbers: to the right, and the largest first. */
    isNumber?: boolean
    /** Whether the list is sorted so without a choice. */
    isDefault?: boolean
    class?: string
  }

  let { by, label, isNumber = false, isDefault = false, class: more = '' }: Props = $props()

  const chosen = $derived(router.now.query.get('sort') ?? (isDefault ? by : ''))
  const isOn = $derived(chosen.replace('-', '') === by)
  const isBack = $derived(isOn && chosen.startsWith('-'))
  const direction = $derived(isBack === isNumber ? 'ascending' : 'descending')

  const next = $derived(isOn && !isBack ? `-${by}` : by)
</script>

<th class="{isNumber ? 'right' : ''} {more}" aria-sort={isOn ? direction : undefined}>
  <button
    class={{ on: isOn, up: direction === 'ascending' }}
    onclick={() => router.set({ sort: next, page: '' })}
  >
    {label}{#if isOn}<Icon name="down" size={11} />{/if}
  </button>
</th>

<style>
  button {
    display: inline-flex;
    align-items: center;
    gap: 4px;
    font-weight: 500;
  }

  button:hover,
  .on {
    color: var(--text);
  }

  .up :global(svg) {
    rotate: 180deg;
  }
</style>
