<script lang="ts" generics="Name extends LimitName">
  // The limits of a user or an account. An empty field is no limit.
  import { accessText } from '../../text/access'
  import Field from '../../ui/Field.svelte'
  import { REQUEST_LIMITS, type LimitName } from './limits'

  interface Props {
    names: readonly Name[]
    limits: Partial<Record<Name, number>>
  }

  let { names, limits = $bindable() }: Props = $props()

  const text = $derived(accessText())
  // Clearing the last limit must not close the section.
  // svelte-ignore state_referenced_locally
  const wasLimited = Object.values(limits).some((most) => typeof most === 'number')
  const least = (name: LimitName) => (REQUEST_LIMITS.some((one) => one === name) ? 1 : 0)
</script>

<details open={wasLimited}>
  <summary class="small">{text.limits}</summary>
  <p class="small muted">{text.limitsHelp}</p>
  <div>
    {#each names as name (name)}
      <Field label={text.limit[name]}>
        <input type="number" min={least(name)} bind:value={limits[name]} />
      </Field>
    {/each}
  </div>
</details>

<style>
  summary {
    font-weight: 500;
    cursor: pointer;
  }

  p {
    margin: 6px 0 12px;
  }

  div {
    display: grid;
    grid-template-columns: 1fr 1fr;
    gap: 12px 16px;
  }
</style>
