<script lang="ts">
  // A time that is entered as local time. `value` is in UTC, or empty.
  import { toLocal, toUtc } from '../search/query.svelte'

  let { value = $bindable() }: { value: string } = $props()

  // A half-typed year does not survive the conversion in every zone, so the typed text is kept.
  let typed = $state('')
  const shown = $derived(toUtc(typed) === value ? typed : toLocal(value))

  function enter(local: string) {
    typed = local
    value = toUtc(local)
  }
</script>

<!-- Without `max`, browsers accept years of six digits. -->
<input type="datetime-local" step="1" max="9999-01-01T00:00" bind:value={() => shown, enter} />
