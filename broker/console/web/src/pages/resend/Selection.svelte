<script lang="ts">
  // The period and the filter of a resend.
  import { SEARCH_WAYS } from '../../search/query.svelte'
  import { historyText } from '../../text/history'
  import Field from '../../ui/Field.svelte'
  import FilterInput from '../../ui/FilterInput.svelte'
  import TimeInput from '../../ui/TimeInput.svelte'
  import type { Choices } from './choices'

  let { choices = $bindable() }: { choices: Choices } = $props()

  const text = $derived(historyText().resend)
</script>

<div class="period">
  <Field label={text.period}>
    <select bind:value={choices.period}>
      <option value="published">{text.periods.published}</option>
      <option value="acked">{text.periods.acked}</option>
    </select>
  </Field>
  <Field label={text.from}><TimeInput bind:value={choices.from} /></Field>
  <Field label={text.to}><TimeInput bind:value={choices.to} /></Field>
</div>
<div class="filter">
  <FilterInput ways={SEARCH_WAYS} bind:way={choices.way} bind:value={choices.value} />
</div>

<style>
  div {
    display: grid;
    gap: 12px;
  }

  @media (min-width: 701px) {
    div {
      grid-template-columns: repeat(3, minmax(0, 1fr));
    }

    .filter > :global(:last-child) {
      grid-column: span 2;
    }
  }
</style>
