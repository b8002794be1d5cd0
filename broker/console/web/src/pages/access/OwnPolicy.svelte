<script lang="ts">
  // The policy that a queue or topic has itself: who may do what with it.
  import { call, indented, RawJson, type Schemas } from '../../api/client'
  import { configOf } from '../../api/merge'
  import { Deed } from '../../deed.svelte'
  import { language } from '../../language.svelte'
  import { accessText } from '../../text/access'
  import { live, SELDOM } from '../../live.svelte'
  import { told } from '../../told.svelte'
  import { isJson } from '../../ui/Compose.svelte'
  import Confirm from '../../ui/Confirm.svelte'
  import Dialog from '../../ui/Dialog.svelte'
  import Field from '../../ui/Field.svelte'
  import State from '../../ui/State.svelte'
  import Statements from './Statements.svelte'

  interface Props {
    kind: 'queue' | 'topic'
    name: string
    /** Whether there is a policy. */
    isThere: boolean
  }

  let { kind, name, isThere }: Props = $props()

  const OF_QUEUE = '/v1/queues/{queue}/policy'
  const OF_TOPIC = '/v1/topics/{topic}/policy'
  const BEGINNING = {
    queue: { statements: [{ principals: ['user/ann'], actions: ['queue:send'] }] },
    topic: { statements: [{ principals: ['user/ann'], actions: ['topic:publish'] }] },
  }

  const text = $derived(accessText())
  const queue = $derived({ queue: name })
  const topic = $derived({ topic: name })
  const found = live(async (signal): Promise<Schemas['ResourcePolicy'] | null> => {
    if (!isThere) return null
    return kind === 'queue'
      ? call('get', OF_QUEUE, { path: queue, signal })
      : call('get', OF_TOPIC, { path: topic, signal })
  }, SELDOM)
  const deed = new Deed()
  let edited = $state.raw<Schemas['ResourcePolicy'] | null>(null)
  let asked = $state<'' | 'edit' | 'remove'>('')
  let json = $state('')
  const close = () => (asked = '')

  function edit(policy: Schemas['ResourcePolicy'] | null) {
    edited = policy
    json = indented(policy ? configOf(policy) : BEGINNING[kind])
    deed.problem = undefined
    asked = 'edit'
  }

  async function save() {
    const before = edited ?? undefined
    const body = new RawJson(json)
    const isDone = await deed.run(() =>
      kind === 'queue'
        ? call('put', OF_QUEUE, { path: queue, before, body })
        : call('put', OF_TOPIC, { path: topic, before, body }),
    )
    if (!isDone) return
    told.say(language.text.settings.saved)
    close()
  }

  async function remove() {
    if (kind === 'queue') await call('delete', OF_QUEUE, { path: queue })
    else await call('delete', OF_TOPIC, { path: topic })
    return text.ownRemoved
  }
</script>

<State of={found} height={120}>
  {#snippet children(policy)}
    <div class="row spread wrap bar">
      <p class="muted small">{text.ownWhat}</p>
      <div class="row">
        {#if policy}
          <button class="button danger" onclick={() => (asked = 'remove')}>{text.ownRemove}</button>
        {/if}
        <button class="button main" onclick={() => edit(policy)}>
          {policy ? language.text.actions.edit : text.ownSet}
        </button>
      </div>
    </div>
    <div class="panel">
      {#if policy}
        <Statements statements={policy.statements} />
      {:else}
        <p class="muted">{text.ownNone}</p>
      {/if}
    </div>
  {/snippet}
</State>

{#if asked === 'edit'}
  <Dialog
    title={text.ownTitle(name)}
    {deed}
    isReady={isJson(json)}
    isWide
    onclose={close}
    onsubmit={save}
  >
    <Field
      label={text.statements}
      help={isJson(json) ? text.ownHelp : language.text.settings.broken}
    >
      <textarea bind:value={json} rows="14" spellcheck="false"></textarea>
    </Field>
  </Dialog>
{:else if asked === 'remove'}
  <Confirm
    title={text.ownRemove}
    why={text.ownRemoveWhy}
    submit={text.ownRemove}
    run={remove}
    onclose={close}
  />
{/if}

<style>
  .bar {
    margin-bottom: 12px;
  }

  .panel {
    padding: 14px 16px;
  }
</style>
