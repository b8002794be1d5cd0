<script lang="ts">
  // A form or a question over the page. The browser keeps the focus inside, and Escape closes it.
  import type { Snippet } from 'svelte'
  import { onMount, tick } from 'svelte'

  import type { Deed } from '../deed.svelte'
  import { language } from '../language.svelte'
  import Icon from './Icon.svelte'
  import Refusal from './Refusal.svelte'

  interface Props {
    title: string
    onclose: () => void
    children: Snippet
    /** What the main button does; without one there is only a way out. */
    onsubmit?: () => void
    submit?: string
    deed?: Deed
    isDanger?: boolean
    isReady?: boolean
    isWide?: boolean
  }

  let {
    title,
    onclose,
    children,
    onsubmit,
    submit = language.text.actions.save,
    deed,
    isDanger = false,
    isReady = true,
    isWide = false,
  }: Props = $props()

  // One dialog can open over another.
  const titleId = $props.id()

  let dialog: HTMLDialogElement

  /** A stray click beside an edited form must not discard it. */
  let isEdited = false

  onMount(() => {
    const opener = document.activeElement as HTMLElement | null
    dialog.showModal()
    // The browser would choose the way out. On touch screens a field would open the keyboard.
    const isTouch = matchMedia('(pointer: coarse)').matches
    const field = dialog.querySelector<HTMLInputElement>('.body :is(input, select, textarea)')
    if (field?.type === 'text' && !isTouch) field.focus()
    else dialog.focus()
    // A dialog that is removed, not closed, would leave the focus on the page body.
    return () =>
      void tick().then(() => {
        if (document.activeElement !== document.body) return
        const next = opener?.isConnected ? opener : document.querySelector('main')
        next?.focus({ preventScroll: true })
      })
  })

  $effect(() => {
    if (!deed?.problem) return
    dialog.querySelector('[aria-invalid="true"]')?.scrollIntoView({ block: 'center' })
  })

  function enter(event: SubmitEvent) {
    event.preventDefault()
    if (isReady && !deed?.isBusy) onsubmit?.()
  }
</script>

<dialog
  bind:this={dialog}
  class={{ 'wide-dialog': isWide }}
  aria-labelledby={titleId}
  {onclose}
  onpointerdown={(event) => event.target === dialog && !isEdited && dialog.close()}
>
  <form onsubmit={enter} oninput={() => (isEdited = true)}>
    <header class="row spread">
      <h2 id={titleId}>{title}</h2>
      <button
        type="button"
        class="icon-button"
        aria-label={language.text.actions.close}
        onclick={() => dialog.close()}
      >
        <Icon name="close" />
      </button>
    </header>
    <div class="body">{@render children()}</div>
    <div class="bottom">
      {#if deed?.problem}<div class="problem"><Refusal problem={deed.problem} /></div>{/if}
      {#if onsubmit}
        <footer class="row">
          <button type="button" class="button" onclick={() => dialog.close()}>
            {language.text.actions.cancel}
          </button>
          <button class={['button main', { danger: isDanger }]} disabled={!isReady || deed?.isBusy}>
            {submit}
          </button>
        </footer>
      {/if}
    </div>
  </form>
</dialog>

<style>
  dialog {
    width: min(480px, calc(100vw - 24px));
    max-height: calc(100dvh - 48px);
    padding: 0;
    border: 0;
    border-radius: 12px;
    color: inherit;
    background: var(--raised);
    box-shadow: var(--shadow);
  }

  .wide-dialog {
    width: min(760px, calc(100vw - 24px));
  }

  dialog:focus {
    outline: none;
  }

  dialog::backdrop {
    background: light-dark(#15191c40, #00000080);
  }

  header {
    position: sticky;
    top: 0;
    z-index: 1;
    padding: 16px 14px 10px 20px;
    background: inherit;
  }

  form {
    background: inherit;
  }

  h2 {
    font-size: 15px;
  }

  .body {
    display: grid;
    gap: 16px;
    padding: 6px 20px 20px;
  }

  /* An error stays in view, next to the button that caused it. */
  .bottom {
    position: sticky;
    bottom: 0;
    background: inherit;
  }

  .problem {
    max-height: 35dvh;
    overflow: auto;
    border-top: 1px solid var(--line);
  }

  footer {
    justify-content: flex-end;
    padding: 12px 20px 16px;
    border-top: 1px solid var(--line);
    background: inherit;
  }
</style>
