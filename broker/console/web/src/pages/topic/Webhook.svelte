<script lang="ts">
  // The incoming webhook of a topic: its URL, its settings, and what it has refused.
  import { call } from '../../api/client'
  import { configOf } from '../../api/merge'
  import type { Topic } from '../../figures'
  import { time, whole } from '../../language.svelte'
  import { live, ONCE } from '../../live.svelte'
  import { dryPut, rightTo } from '../../rights.svelte'
  import { DEFAULT_ACCOUNT, session } from '../../session.svelte'
  import { webhookText } from '../../text/webhook'
  import Copy from '../../ui/Copy.svelte'
  import State from '../../ui/State.svelte'
  import WebhookForm from './WebhookForm.svelte'

  let { topic, isStale }: { topic: Topic; isStale: boolean } = $props()

  const text = $derived(webhookText())
  const name = $derived(topic.name)
  const isOpen = $derived(!!topic.webhook)
  const secrets = $derived(topic.webhook_secrets ?? 0)

  // Any new secret needs the same permissions.
  const sample = { scheme: 'github', secrets: ['a sample that is never stored'] }
  const right = rightTo(() => dryPut(['topics', name], { ...configOf(topic), webhook: sample }))

  // A sender cannot name the account in a header, so the path does.
  const url = live(async (signal) => {
    const account = session.account || (await call('get', '/v1/me', { signal })).account
    const full = account === DEFAULT_ACCOUNT ? name : `${account}:${name}`
    return new URL(`../v1/topics/${full}/webhook`, document.baseURI)
  }, ONCE)

  const refusals = live(async (signal) => {
    if (!isOpen) return undefined
    return call('get', '/v1/topics/{topic}/webhook/refusals', { path: { topic: name }, signal })
  })
  const isLocal = (host: string) => /^(localhost|127\.|\[::1\])/.test(host)
</script>

<div class="columns">
  <section class="panel" aria-labelledby="webhook">
    <h2 id="webhook">{text.title}</h2>
    <p class="small muted">{text.what}</p>
    {#if isOpen}
      <State of={url} height={26}>
        {#snippet children(address)}
          <div class="row spread url">
            <code>{address.href}</code>
            <Copy text={address.href} label={text.copy} />
          </div>
          {#if isLocal(address.hostname)}<p class="small muted hint">{text.local}</p>{/if}
        {/snippet}
      </State>
      <p class={secrets ? 'good' : 'bad'} role="status">{text.secrets(secrets)}</p>
    {/if}
    <WebhookForm {topic} {isStale} {right} />
  </section>

  {#if isOpen}
    <section class="panel" aria-labelledby="refusals">
      <h2 id="refusals">{text.refusals}</h2>
      <State of={refusals} height={40}>
        {#snippet children(found)}
          <ul>
            {#each found?.items ?? [] as { cause, count, last_at } (cause)}
              {const [title, advice] = $derived(text.causes[cause] ?? [cause, ''])}
              <li>
                <b class="number bad">{whole(count)}</b>
                <div>
                  <strong>{title}</strong>
                  <p class="small muted">
                    {text.last(time(last_at))}
                    {#if advice}{advice}
                    {:else}<a href="../docs/errors#{cause}">{text.explain}</a>{/if}
                  </p>
                </div>
              </li>
            {:else}
              <li class="muted">{text.noRefusals}</li>
            {/each}
          </ul>
          {#if found?.missing_nodes.length}
            <p class="small warn">{text.missing(found.missing_nodes.join(', '))}</p>
          {/if}
        {/snippet}
      </State>
    </section>
  {/if}
</div>

<style>
  .columns {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(min(440px, 100%), 1fr));
    align-items: start;
    gap: 16px;
  }

  section {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 12px;
    padding: 14px 18px 18px;
    overflow-wrap: anywhere;
  }

  .url {
    padding: 6px 6px 6px 12px;
    background: var(--ground);
    border: 1px solid var(--line);
    border-radius: 8px;
  }

  .hint {
    margin-top: 5px;
  }

  li {
    display: flex;
    gap: 14px;
    padding: 10px 0;
    border-top: 1px solid var(--line);
  }

  b {
    min-width: 40px;
    text-align: right;
  }

  strong {
    font-weight: 500;
  }

  a {
    text-decoration: underline;
  }
</style>
