<script lang="ts">
  // A field for jq or JSON, with colours, and with errors marked at their position.
  import { untrack } from 'svelte'

  import Outdated from '../ui/Outdated.svelte'
  import type { Editing } from './codemirror'
  import { markOf, type Fault } from './marks'

  interface Props {
    value: string
    label: string
    help?: string
    faults?: Fault[]
  }

  let { value = $bindable(), label, help = '', faults = [] }: Props = $props()

  const library = import('./codemirror')
  let editing = $state.raw<Editing>()

  $effect(() => editing?.setText(value))
  $effect(() => editing?.setMarks(faults.map((fault) => markOf(value, fault))))
</script>

<div class="field">
  <span class="small name" aria-hidden="true">{label}</span>
  {#await library}
    <div class="frame"></div>
  {:then { edit }}
    <div
      class={['frame', { invalid: faults.length > 0 }]}
      {@attach (host) => {
        const start = { text: untrack(() => value), label }
        const started = edit(host, start, (text) => (value = text))
        editing = started
        return started.destroy
      }}
    ></div>
  {:catch}
    <Outdated />
  {/await}
  <div class="small" role="status">
    {#each faults as fault, at (at)}<p class="bad mono">{fault.detail}</p>{/each}
    {#if help && faults.length === 0}<p class="muted" aria-live="off">{help}</p>{/if}
  </div>
</div>

<style>
  .field {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 5px;
    overflow-wrap: anywhere;
  }

  .name {
    font-weight: 500;
  }

  .frame {
    --height: max(200px, 45dvh);
    --least: 54px;
    min-height: 56px;
    font-size: 13px;
    background: var(--surface);
    border: 1px solid var(--edge);
    border-radius: 7px;
  }

  .invalid {
    border-color: var(--bad);
  }

  .frame:focus-within {
    outline: 2px solid var(--accent);
    outline-offset: -1px;
  }

  @media (max-width: 700px) {
    .frame {
      font-size: 16px;
    }
  }
</style>
