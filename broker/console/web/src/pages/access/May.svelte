<script lang="ts">
  // Asks whether the policies of a user allow something.
  import { call } from '../../api/client'
  import { accessText } from '../../text/access'
  import { Preview } from '../../preview.svelte'
  import Refusal from '../../ui/Refusal.svelte'

  let { user }: { user: string } = $props()

  const text = $derived(accessText())
  const check = new Preview<boolean>(() => [action, resource])
  let action = $state('queue:receive')
  let resource = $state('queue/orders')
  const answer = $derived(check.value)

  const ask = () =>
    check.run(async () => {
      const query = { action, resource }
      return (await call('get', '/v1/users/{user}/access', { path: { user }, query })).allowed
    })
</script>

<section>
  <h3>{text.may(user)}</h3>
  <p class="small muted">{text.savedOnly}</p>
  <div class="row">
    <input class="mono" aria-label={text.action} bind:value={action} spellcheck="false" />
    <input class="mono" aria-label={text.thing} bind:value={resource} spellcheck="false" />
    <button type="button" class="button" onclick={ask}>{text.ask}</button>
  </div>
  {#if answer !== undefined}
    <p class={answer ? 'good' : 'bad'} role="status">{answer ? text.yes : text.no}</p>
  {/if}
  {#if check.problem}<Refusal problem={check.problem} />{/if}
</section>

<style>
  section {
    display: grid;
    gap: 8px;
  }
</style>
