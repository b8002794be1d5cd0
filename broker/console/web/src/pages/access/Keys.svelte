<script lang="ts">
  // The keys of a user. A token is shown once, when its key is made.
  import { call } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import { duration, language, time } from '../../language.svelte'
  import { accessText } from '../../text/access'
  import { live, SELDOM } from '../../live.svelte'
  import Copy from '../../ui/Copy.svelte'
  import Refusal from '../../ui/Refusal.svelte'
  import State from '../../ui/State.svelte'

  let { user }: { user: string } = $props()

  const DAY = 86_400
  const lives = [0, 30 * DAY, 90 * DAY, 365 * DAY]

  const text = $derived(accessText())
  const path = $derived({ user })
  const deed = new Deed()
  const all = live((signal) => call('get', '/v1/users/{user}/keys', { path, signal }), SELDOM)
  let lifetime = $state(90 * DAY)
  let signs = $state(false)
  let secrets = $state<string[]>([])

  const make = () =>
    deed.run(async () => {
      const body = { lifetime_seconds: lifetime || undefined, access_key: signs }
      const made = await call('post', '/v1/users/{user}/keys', { path, body })
      const parts = [made.token, made.access_key_id, made.secret_access_key]
      secrets = parts.filter((part) => part != null)
    })

  const remove = (key: number) =>
    deed.run(() => call('delete', '/v1/users/{user}/keys/{key}', { path: { user, key } as never }))
</script>

<section>
  <div class="row spread wrap">
    <h3>{text.keys}</h3>
    <div class="row wrap">
      <select aria-label={text.kindOfKey} bind:value={signs}>
        <option value={false}>{text.token}</option>
        <option value={true}>{text.accessKey}</option>
      </select>
      <select aria-label={text.lifetime} bind:value={lifetime}>
        {#each lives as some (some)}
          <option value={some}>{some ? text.goodFor(duration(some)) : text.forEver}</option>
        {/each}
      </select>
      <button type="button" class="button" disabled={deed.isBusy} onclick={make}>
        {text.newKey}
      </button>
    </div>
  </div>
  {#if secrets.length}
    <div class="token" role="status">
      <p class="small">{secrets.length > 1 ? text.secretOnce : text.tokenOnce}</p>
      {#each secrets as secret (secret)}
        <div class="row spread">
          <code>{secret}</code><Copy text={secret} label={language.text.actions.copy} />
        </div>
      {/each}
    </div>
  {/if}
  {#if deed.problem}<Refusal problem={deed.problem} />{/if}
  <State of={all} height={40}>
    {#snippet children({ items })}
      <ul>
        {#each items as key (key.id)}
          <li class="row spread small">
            <span>
              <b class="number">{key.id}</b>
              <span class="muted">
                {text.madeAt(time(key.created_at))}{key.expires_at
                  ? `, ${text.endsAt(time(key.expires_at))}`
                  : ''}
              </span>
              {#if key.restriction}<span class="tag">{text.restricted}</span>{/if}
            </span>
            <button type="button" class="button small danger" onclick={() => remove(key.id)}>
              {language.text.actions.remove}
            </button>
          </li>
        {:else}
          <li class="small muted">{text.noKeys}</li>
        {/each}
      </ul>
    {/snippet}
  </State>
</section>

<style>
  section {
    display: grid;
    gap: 8px;
  }

  select {
    width: auto;
  }

  .token {
    display: grid;
    gap: 8px;
    padding: 12px 14px;
    background: var(--tint);
    border-radius: 8px;
  }

  code {
    overflow-wrap: anywhere;
  }

  li {
    padding: 6px 0;
    border-top: 1px solid var(--line);
  }
</style>
