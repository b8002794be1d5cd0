<script lang="ts">
  // A list with the chosen item beside it; on a narrow page the item is over the list.
  import type { Snippet } from 'svelte'
  import { MediaQuery } from 'svelte/reactivity'

  import { language } from '../language.svelte'
  import Dialog from './Dialog.svelte'
  import Icon from './Icon.svelte'

  interface Props {
    isOpen: boolean
    title: string
    onclose: () => void
    children: Snippet
    detail: Snippet
  }

  let { isOpen, title, onclose, children, detail }: Props = $props()

  const isWide = new MediaQuery('(min-width: 1100px)')
  let panel = $state<HTMLElement>()

  // The list may start near the bottom of the window.
  $effect(() => {
    panel?.scrollIntoView({ block: 'nearest' })
    // Opening the panel renders the list again, which takes the focus from its row.
    if (document.activeElement === document.body) panel?.focus({ preventScroll: true })
  })
</script>

{#if isOpen && isWide.current}
  <div class="split">
    {@render children()}
    <aside class="panel" aria-label={title} tabindex="-1" bind:this={panel}>
      <header class="row spread">
        <h2 class="cut">{title}</h2>
        <button class="icon-button" aria-label={language.text.actions.close} onclick={onclose}>
          <Icon name="close" />
        </button>
      </header>
      <div class="body">{@render detail()}</div>
    </aside>
  </div>
{:else}
  {@render children()}
  {#if isOpen}
    <Dialog {title} {onclose} isWide>{@render detail()}</Dialog>
  {/if}
{/if}

<svelte:window
  onkeydown={(event) => isOpen && event.key === 'Escape' && isWide.current && onclose()}
/>

<style>
  .split {
    display: grid;
    grid-template-columns: minmax(0, 1fr) minmax(0, 1fr);
    gap: var(--gap);
    align-items: start;
  }

  aside {
    position: sticky;
    top: 20px;
    scroll-margin: 20px;
    max-height: calc(100dvh - 40px);
    overflow: auto;
    outline: none;
  }

  header {
    position: sticky;
    top: 0;
    padding: 12px 12px 8px 18px;
    background: var(--surface);
  }

  .body {
    display: grid;
    gap: 16px;
    padding: 0 18px 18px;
  }
</style>
