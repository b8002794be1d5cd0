<script lang="ts">
  import { call } from '../../api/client'
  import { SHOWN_MAX } from '../../figures'
  import { accessText } from '../../text/access'
  import { live, SELDOM } from '../../live.svelte'
  import { router } from '../../route.svelte'
  import ResourceList from '../../ui/ResourceList.svelte'
  import EditPolicy from './EditPolicy.svelte'
  import Statements from './Statements.svelte'

  const text = $derived(accessText())
  const query = { limit: SHOWN_MAX }
  const all = live((signal) => call('get', '/v1/policies', { query, signal }), SELDOM)
</script>

<ResourceList of={all} about={text.policiesWhat} create={text.newPolicy} parameter="policy">
  {#snippet children(items)}
    <ul>
      {#each items as policy (policy.name)}
        <li>
          <div class="row head">
            <!-- Built-in policies have no version, and cannot be changed. -->
            {#if !policy.version}
              <strong>{policy.name}</strong>
            {:else}
              <button onclick={() => router.set({ policy: policy.name })}>
                <strong>{policy.name}</strong>
              </button>
              <span class="tag">{text.ownPolicy}</span>
            {/if}
          </div>
          <Statements statements={policy.statements} />
        </li>
      {/each}
    </ul>
  {/snippet}
  {#snippet editor(policy, onclose)}<EditPolicy {policy} {onclose} />{/snippet}
</ResourceList>

<style>
  li {
    display: grid;
    grid-template-columns: 200px minmax(0, 1fr);
    gap: 6px 20px;
    padding: 12px 16px;
    border-top: 1px solid var(--line);
  }

  li:first-child {
    border-top: 0;
  }

  .head {
    align-items: baseline;
  }

  strong {
    font-weight: 500;
  }

  @media (max-width: 700px) {
    li {
      grid-template-columns: minmax(0, 1fr);
    }
  }
</style>
