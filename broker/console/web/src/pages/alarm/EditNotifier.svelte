<script lang="ts">
  // Who is told, and a way to try that.
  import { call, type Schemas } from '../../api/client'
  import { oneOf } from '../../api/merge'
  import { Deed } from '../../deed.svelte'
  import { language } from '../../language.svelte'
  import { alarmsText } from '../../text/alarms'
  import { Preview } from '../../preview.svelte'
  import Field from '../../ui/Field.svelte'
  import Refusal from '../../ui/Refusal.svelte'
  import ResourceDialog from '../../ui/ResourceDialog.svelte'

  let { notifier, onclose }: { notifier?: Schemas['Notifier']; onclose: () => void } = $props()

  const text = $derived(alarmsText())
  const deed = new Deed()
  const KINDS = ['webhook', 'slack', 'email', 'topic', 'queue'] as const

  // The form begins with the notifier as it is, and then belongs to whoever types.
  // svelte-ignore state_referenced_locally
  const before = notifier
  let name = $state(before?.name ?? '')
  let kind = $state(KINDS.find((one) => before?.[one]) ?? 'webhook')
  let place = $state(
    before?.webhook?.url ?? before?.email?.to.join(', ') ?? before?.topic ?? before?.queue ?? '',
  )
  let secret = $state('')
  let getsBuiltIn = $state(before?.built_in_alarms ?? false)
  const trial = new Preview<string>(() => [name, body()])

  const isKept = $derived(kind === 'slack' && before?.slack !== undefined)
  const labels = $derived({
    webhook: text.webhook,
    slack: 'Slack',
    email: text.email,
    topic: text.topic,
    queue: text.queue,
  })

  const body = () => ({ ...oneOf(KINDS, target()), built_in_alarms: getsBuiltIn || undefined })

  function target(): Schemas['NotifierConfig'] {
    if (kind === 'slack') return { slack: place ? { url: place } : {} }
    if (kind === 'email') return { email: { to: place.split(/[\s,;]+/).filter(Boolean) } }
    if (kind !== 'webhook') return { [kind]: place }
    return { webhook: { url: place, ...(secret && { secrets: [secret] }) } }
  }

  // A test also saves the notifier, and so changes its version.
  let stored = before

  async function put() {
    const path = { notifier: name }
    const same = stored?.name === name ? stored : undefined
    stored = await call('put', '/v1/notifiers/{notifier}', { path, before: same, body: body() })
  }

  async function test() {
    await trial.run(async () => {
      await put()
      const path = { notifier: name }
      const found = await call('post', '/v1/notifiers/{notifier}/test', { path, patience: 30_000 })
      return found.told ? text.heard : (found.reason ?? '')
    })
  }

  const remove = () => call('delete', '/v1/notifiers/{notifier}', { path: { notifier: name } })
</script>

<ResourceDialog
  section="notifiers"
  {before}
  bind:name
  nameField={{ input: { placeholder: 'ops' } }}
  create={text.newNotifier}
  {put}
  removal={{ title: language.text.actions.remove, run: remove }}
  {deed}
  isReady={(place !== '' || isKept) && !trial.isBusy}
  {onclose}
>
  <div class="pair">
    <Field label={text.kind}>
      <select bind:value={kind} onchange={() => (place = '')}>
        {#each KINDS as one (one)}<option value={one}>{labels[one]}</option>{/each}
      </select>
    </Field>
    <Field
      label={kind === 'webhook' || kind === 'slack' ? 'URL' : labels[kind]}
      help={isKept ? text.urlKept : kind === 'email' ? text.emailHelp : ''}
    >
      <input bind:value={place} required={!isKept} autocomplete="off" spellcheck="false" />
    </Field>
  </div>
  {#if kind === 'webhook'}
    <Field label={text.secret} help={text.secretHelp}>
      <input bind:value={secret} autocomplete="off" spellcheck="false" placeholder="whsec_…" />
    </Field>
  {/if}
  <label class="row"><input type="checkbox" bind:checked={getsBuiltIn} />{text.getsBuiltIn}</label>
  {#if trial.problem}<Refusal problem={trial.problem} />{/if}
  {#snippet actions()}
    <span class="row">
      <button type="button" class="button small" disabled={!name || deed.isBusy} onclick={test}>
        {text.test}
      </button>
      <span class="small muted" role="status">{trial.isBusy ? text.trying : trial.value}</span>
    </span>
  {/snippet}
</ResourceDialog>

<style>
  .pair {
    display: grid;
    grid-template-columns: 1fr 2fr;
    gap: 16px;
  }
</style>
