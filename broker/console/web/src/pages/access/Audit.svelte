<script lang="ts">
  import { call, type Schemas } from '../../api/client'
  import { language, time, whole } from '../../language.svelte'
  import { accessText } from '../../text/access'
  import { live, SELDOM } from '../../live.svelte'
  import { link, lookupLink, router } from '../../route.svelte'
  import { historyText } from '../../text/history'
  import { redoText } from '../../text/redo'
  import State from '../../ui/State.svelte'

  const ROWS = 50

  const text = $derived(accessText())
  const after = $derived(router.now.query.get('after') ?? '')
  const shown = live((signal) => {
    const query = { limit: ROWS, after: after ? Number(after) : undefined }
    return call('get', '/v1/audit', { query, signal })
  }, SELDOM)

  const who = (record: Schemas['Record']) =>
    record.operator ? text.operator : (record.user ?? text.anybody)

  /** The page of a thing, if it has one. */
  function href(resource: string): string | undefined {
    const [kind, name, more] = resource.split('/')
    if (kind === 'subscription') return link(['topics', name!, more!])
    if (kind === 'lookup') return lookupLink(name)
    const section = { queue: 'queues', topic: 'topics', plugin: 'plugins', link: 'links' }[kind!]
    return section && name ? link([section, name]) : undefined
  }
</script>

<State of={shown} height={400}>
  {#snippet children(found)}
    {#if found.items.length === 0}
      <p class="muted">{text.noRecords}</p>
    {:else}
      <div class="panel">
        <table class="list">
          <thead>
            <tr>
              <th>{text.at}</th>
              <th class="mid">{text.who}</th>
              <th>{text.did}</th>
              <th class="mid">{text.thing}</th>
              <th class="wide">{text.address}</th>
            </tr>
          </thead>
          <tbody>
            {#each found.items as record (record.sequence)}
              {const to = $derived(href(record.resource))}
              <tr>
                <td class="muted number">{time(record.at)}</td>
                <td class={['mid', { muted: !record.user && !record.operator }]}>{who(record)}</td>
                <td class="lead cut">
                  <code>{record.action}</code>
                  {#if record.via}<span class="muted">{record.via}</span>{/if}
                  <span class="narrow small cut">{record.resource}</span>
                  <span class="narrow small muted cut">{who(record)}</span>
                </td>
                <td class="grow cut mid">
                  {#if to}<a class="link" href={to}>
                      {record.resource}
                    </a>{:else}{record.resource}{/if}
                </td>
                <td class="wide muted number">{record.from ?? ''}</td>
              </tr>
              {#if record.erasure}
                <tr class="redo small">
                  <td colspan="5">
                    <b>{historyText().steps.erased}: {whole(record.erasure.count)}</b>
                    {record.erasure.reference ?? ''}
                  </td>
                </tr>
              {/if}
              {#if record.redo}
                {const { change, queues } = $derived(record.redo)}
                {const { redone, columns } = $derived(redoText())}
                <tr class="redo small">
                  <td colspan="5">
                    <!-- A redo is recorded on a subscription, and a resend on its queue. -->
                    <b>
                      {record.resource.startsWith('queue/') ? historyText().steps.resent : redone}
                    </b>
                    {#if change}
                      <a class="link" href={link(['changes', String(change)])}>
                        {language.text.overview.change.title(change)}
                      </a>
                    {/if}
                    {#each queues as { queue, sent, retracted } (queue)}
                      <p>
                        {queue}: {columns.sent}
                        {whole(sent)} · {columns.retracted}
                        {whole(retracted)}
                      </p>
                    {/each}
                  </td>
                </tr>
              {/if}
            {/each}
          </tbody>
        </table>
        {#if after || found.next}
          <div class="row more">
            {#if after}
              <button class="button small" onclick={() => router.set({ after: '' })}>
                {language.text.topics.newest}
              </button>
            {/if}
            {#if found.next}
              <button class="button small" onclick={() => router.set({ after: found.next! })}>
                {language.text.topics.older}
              </button>
            {/if}
          </div>
        {/if}
      </div>
    {/if}
  {/snippet}
</State>

<style>
  .panel {
    overflow: hidden;
  }

  /* The counts belong to the record above them. */
  table.list tr.redo {
    border: 0;
  }

  table.list .redo td {
    padding-bottom: 10px;
    white-space: normal;
    overflow-wrap: anywhere;
  }

  .more {
    justify-content: flex-end;
    padding: 10px 16px;
    border-top: 1px solid var(--line);
  }
</style>
