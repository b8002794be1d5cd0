<script lang="ts">
  // Asks for consent to the permissions that a version adds.
  import { language } from '../../language.svelte'

  let { added, accepted = $bindable() }: { added: string[]; accepted: string[] } = $props()
</script>

{#if added.length > 0}
  <label class="row">
    <input
      type="checkbox"
      checked={added.every((one) => accepted.includes(one))}
      onchange={(event) => (accepted = event.currentTarget.checked ? added : [])}
    />
    <span>
      {language.text.plugins.consent}
      {#each added as one (one)}<code class="tag warn">{one}</code>{' '}{/each}
    </span>
  </label>
{/if}

<style>
  label {
    align-items: baseline;
  }
</style>
