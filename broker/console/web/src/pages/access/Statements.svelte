<script lang="ts">
  // What a policy allows and denies, one statement a line.
  import { accessText } from '../../text/access'

  interface Statement {
    effect?: string
    /** Whom it is about, in the policy of a queue or topic. */
    principals?: string[]
    actions: string[]
    /** What it is about, in the policy of users. */
    resources?: string[]
    from?: string[]
    except?: string[]
    not_from?: string[]
    tls?: boolean
  }

  let { statements }: { statements: Statement[] } = $props()

  const text = $derived(accessText())
</script>

<div>
  {#each statements as one, at (at)}
    <p class="small">
      <span class={one.effect === 'deny' ? 'bad' : 'good'}>
        {one.effect === 'deny' ? text.denies : text.allows}
      </span>
      <code>{one.actions.join(' ')}</code>
      <span class="muted">{one.principals ? text.to : text.on}</span>
      <code>{(one.principals ?? one.resources ?? []).join(' ')}</code>
      {#if one.from?.length}
        <span class="muted">{text.from} {one.from.join(', ')}</span>
      {/if}
      {#each ['except', 'not_from', 'tls'] as const as field (field)}
        {#if one[field] !== undefined}
          <code>{field}: {[one[field]].flat().join(' ')}</code>
        {/if}
      {/each}
    </p>
  {/each}
</div>

<style>
  div {
    display: grid;
    gap: 4px;
    overflow-wrap: anywhere;
  }
</style>
