<script lang="ts" generics="T extends { name: string }">
  // A list of named resources, with a button that creates one and the dialog that edits one.
  import type { Snippet } from 'svelte'

  import type { Deed } from '../deed.svelte'
  import type { Live } from '../live.svelte'
  import { router } from '../route.svelte'
  import Icon from './Icon.svelte'
  import Refusal from './Refusal.svelte'
  import State from './State.svelte'

  interface Props {
    of: Live<{ items: T[] }>
    /** The heading of a list that is a page of its own. A list in a tab has `about` instead. */
    heading?: string
    about?: string
    /** The label of the create button. */
    create: string
    /** The query parameter that names the resource being edited. */
    parameter?: string
    /** Shown instead of `children` while there are no resources. */
    empty?: { title: string; why?: string }
    /** An action in a row, whose error is shown above the list. */
    deed?: Deed
    children: Snippet<[T[]]>
    /** Receives the resource, or `undefined` for a new one, and a function that closes it. */
    editor: Snippet<[T | undefined, () => void]>
  }

  let { of, heading, about, create, parameter, empty, deed, children, editor }: Props = $props()

  let isNew = $state(false)
  const name = $derived(parameter && router.now.query.get(parameter))
  const edited = $derived(of.data?.items.find((one) => one.name === name))

  function close() {
    isNew = false
    if (parameter) router.set({ [parameter]: '' })
  }
</script>

<div class={['row spread bar', { wrap: heading, head: heading }]}>
  {#if heading}<h1>{heading}</h1>{:else}<p class="muted small">{about}</p>{/if}
  <button class="button main" onclick={() => (isNew = true)}>
    <Icon name="plus" size={14} />{create}
  </button>
</div>

{#if deed?.problem}<Refusal problem={deed.problem} />{/if}
<State {of} height={200} children={list} />

{#snippet list({ items }: { items: T[] })}
  {#if empty && items.length === 0}
    <div class="panel none">
      <h2>{empty.title}</h2>
      {#if empty.why}<p class="muted">{empty.why}</p>{/if}
    </div>
  {:else}
    <div class="panel">{@render children(items)}</div>
  {/if}
{/snippet}

<!-- Two branches, so that the dialog starts again once a new resource becomes the edited one. -->
{#if edited}
  {@render editor(edited, close)}
{:else if isNew}
  {@render editor(undefined, close)}
{/if}

<style>
  .bar {
    margin-bottom: 12px;
  }

  .head {
    margin-bottom: 18px;
  }

  .panel {
    overflow: hidden;
  }

  .none {
    display: grid;
    justify-items: center;
    gap: 8px;
    padding: 56px 20px;
    text-align: center;
  }
</style>
