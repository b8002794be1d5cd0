<script lang="ts">
  // Tells that the example runs, and removes it.
  import { Deed } from '../deed.svelte'
  import { removeExample } from '../example'
  import { language } from '../language.svelte'

  const text = $derived(language.text.example)
  const deed = new Deed()
</script>

<div class="row small muted">
  <span class={['mid', { bad: deed.problem }]}>{deed.problem?.message ?? text.present}</span>
  <button class="button small" disabled={deed.isBusy} onclick={() => deed.run(removeExample)}>
    {text.remove}
  </button>
</div>
