<script lang="ts">
  // Why the queue is as it is, with the step that helps.
  import type { Cause, Finding } from '../../diagnosis'
  import type { Queue } from '../../figures'
  import { language } from '../../language.svelte'
  import { link } from '../../route.svelte'
  import { session } from '../../session.svelte'
  import Copy from '../../ui/Copy.svelte'
  import Icon from '../../ui/Icon.svelte'

  let { queue, findings }: { queue: Queue; findings: Finding[] } = $props()

  const text = $derived(language.text.queues)
  const account = $derived(session.account ? ` --account ${session.account}` : '')
  const peek = $derived(
    `millrace queue peek${account}${queue.name.startsWith('-') ? ' --' : ''} ${queue.name}`,
  )
  const toSettings: Cause[] = [
    'full',
    'drops_oldest',
    'overflows',
    'nearly_full',
    'queue_limited',
    'keys_limited',
    'push_fails',
    'push_retries',
    'leases_end_too_soon',
  ]
  const signs = { good: 'check', info: 'info', warn: 'alert', bad: 'alert' } as const
  const toConsumers: Cause[] = ['no_receivers', 'receivers_slower']
</script>

{#each findings as { code, severity, evidence, text: title, fix, commands } (code)}
  <!-- A newer broker may report a code that this console does not know. -->
  {const words = $derived(
    language.text.findings[code]?.(evidence, !!queue.push) ?? { title, why: fix },
  )}
  <div class="row wrap card {severity}">
    <span class="sign">
      <Icon name={signs[severity]} />
    </span>
    <p><strong>{words.title}</strong> <span>{words.why}</span></p>
    {#if toSettings.includes(code) || (queue.push && code === 'receivers_slower')}
      <a class="button small" href={link(['queues', queue.name], { tab: 'settings' })}>
        {text.settings}
      </a>
    {:else if toConsumers.includes(code)}
      <Copy text={peek} label={text.copyPeek} />
    {:else if code === 'poison'}
      <Copy text={commands?.[0] ?? peek} label={text.copyPeek} />
    {/if}
  </div>
{/each}

<style>
  .card {
    gap: 6px 12px;
    padding: 10px 12px 10px 16px;
    margin-bottom: 12px;
    min-height: 46px;
    border-radius: 10px;
    background: light-dark(#eef1f1, #1a1f23);
  }

  .card.bad {
    background: var(--bad-tint);
  }

  .card.warn {
    background: var(--warn-tint);
  }

  .card,
  .card .sign {
    color: var(--text);
  }

  .good .sign {
    color: var(--good);
  }

  .warn .sign {
    color: var(--warn);
  }

  .bad .sign {
    color: var(--bad);
  }

  .sign {
    display: flex;
  }

  p {
    flex: 1 1 260px;
    overflow-wrap: anywhere;
  }

  strong {
    font-weight: 600;
    margin-right: 6px;
  }

  p span {
    color: light-dark(#41494e, #b6bfc5);
  }
</style>
