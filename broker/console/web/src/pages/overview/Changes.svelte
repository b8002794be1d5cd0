<script lang="ts">
  // The open changes, and the latest one while it is news.
  import { language, time } from '../../language.svelte'
  import { live, SELDOM } from '../../live.svelte'
  import { link } from '../../route.svelte'
  import { listChanges, memberNames } from '../change/list'
  import Status from '../change/Status.svelte'

  /** In milliseconds. */
  const NEWS_FOR = 3_600_000

  const changes = live(listChanges, SELDOM)
  const shown = $derived(
    changes.data?.filter(({ open, opened, ended }, at) => {
      return open || (at === 0 && changes.at - Date.parse((ended ?? opened).at) < NEWS_FOR)
    }),
  )
</script>

{#if shown?.length}
  <ul class="panel" aria-label={language.text.nav.changes}>
    {#each shown as change (change.number)}
      <li>
        <a class="row" href={link(['changes', String(change.number)])}>
          <strong class="number">{language.text.overview.change.title(change.number)}</strong>
          <Status {change} />
          <span class="small muted cut">{memberNames(change)}</span>
          <span class="small muted number mid">{time((change.ended ?? change.opened).at)}</span>
        </a>
      </li>
    {/each}
  </ul>
{/if}

<style>
  a {
    padding: 12px 18px;
    border-radius: 9px;
  }

  a:hover {
    background: var(--hover);
  }

  .cut {
    flex: 1;
  }
</style>
