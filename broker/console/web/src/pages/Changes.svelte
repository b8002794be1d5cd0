<script lang="ts">
  // The changes of routing that the broker keeps, newest first.
  import { language, time } from '../language.svelte'
  import { live } from '../live.svelte'
  import { link } from '../route.svelte'
  import { changesText } from '../text/changes'
  import { routingText } from '../text/routing'
  import State from '../ui/State.svelte'
  import { listChanges, memberNames } from './change/list'
  import Status from './change/Status.svelte'

  const text = $derived(changesText())
  const changes = live(listChanges)
</script>

<h1>{language.text.nav.changes}</h1>
<State of={changes} height={200}>
  {#snippet children(items)}
    {#if items.length === 0}
      <div class="panel none">
        <h2>{text.none}</h2>
        <p class="muted">{text.noneWhy}</p>
      </div>
    {:else}
      <div class="panel">
        <table class="list">
          <thead>
            <tr>
              <th>{text.change}</th>
              <th>{text.state}</th>
              <th class="mid">{text.members}</th>
              <th class="wide">{routingText().reason}</th>
              <th class="wide">{text.project}</th>
              <th class="mid">{text.opened}</th>
            </tr>
          </thead>
          <tbody>
            {#each items as change (change.number)}
              <tr>
                <td class="lead">
                  <a class="row-link" href={link(['changes', String(change.number)])}>
                    {language.text.overview.change.title(change.number)}
                  </a>
                  <span class="narrow small muted cut">{memberNames(change)}</span>
                </td>
                <td><Status {change} /></td>
                <td class="mid grow cut">{memberNames(change)}</td>
                <td class="wide cut muted short">{change.opened.reason}</td>
                <td class="wide cut short">{change.project ?? '–'}</td>
                <td class="mid number muted">{time(change.opened.at)}</td>
              </tr>
            {/each}
          </tbody>
        </table>
      </div>
    {/if}
  {/snippet}
</State>

<style>
  h1 {
    margin-bottom: 20px;
  }

  .short {
    max-width: 16vw;
  }

  .none {
    display: grid;
    gap: 6px;
    padding: 44px 20px;
    text-align: center;
  }
</style>
