<script lang="ts">
  // The settings of an incoming webhook. Only the scheme `hmac` has more than its secrets.
  import { call, type Schemas } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import type { Topic } from '../../figures'
  import { duration, language } from '../../language.svelte'
  import type { Right } from '../../rights.svelte'
  import { webhookText } from '../../text/webhook'
  import { told } from '../../told.svelte'
  import Confirm from '../../ui/Confirm.svelte'
  import Denial from '../../ui/Denial.svelte'
  import Field from '../../ui/Field.svelte'
  import Refusal from '../../ui/Refusal.svelte'
  import { hmacOf, textsOf, type HmacField } from './hmac'

  let { topic, isStale, right }: { topic: Topic; isStale: boolean; right: Right } = $props()

  const CHOICES: Partial<Record<HmacField, string[]>> = {
    algorithm: ['sha256', 'sha1', 'sha512'],
    encoding: ['hex', 'base64'],
  }

  /** How long a sender retries a delivery, in seconds. */
  const RETRIES: Partial<Record<Schemas['WebhookScheme'], number>> = {
    stripe: 259_200,
    paddle: 259_200,
    shopify: 14_400,
    zoom: 7_200,
    slack: 86_400,
    standard: 273_600,
  }

  const text = $derived(webhookText())
  const deed = new Deed()
  const stored = $derived(JSON.stringify(topic.webhook ?? null))
  let scheme = $state<Schemas['WebhookScheme']>('github')
  let hmac = $state(textsOf())
  let secrets = $state(['', ''])
  let widensWindow = $state(true)
  let isClosing = $state(false)

  // The form follows the stored webhook, but not each poll.
  $effect(() => {
    const webhook = JSON.parse(stored) as Topic['webhook'] | null
    scheme = webhook?.scheme ?? 'github'
    hmac = textsOf(webhook?.hmac ?? undefined)
  })

  /** Stored secrets stay only with their scheme. */
  const keepsSecrets = $derived(scheme === topic.webhook?.scheme && !!topic.webhook_secrets)
  const retries = $derived(RETRIES[scheme] ?? 0)
  const isWindowShort = $derived((topic.deduplication_seconds ?? 0) < retries)
  const isLocked = $derived(isStale || deed.isBusy || !!right.denial)

  const put = (body: object) =>
    call('put', '/v1/topics/{topic}', { path: { topic: topic.name }, before: topic, body })

  async function save(event: SubmitEvent) {
    event.preventDefault()
    const typed = secrets.map((secret) => secret.trim()).filter(Boolean)
    const webhook = {
      scheme,
      secrets: typed.length > 0 ? typed : undefined,
      hmac: scheme === 'hmac' ? hmacOf(hmac) : undefined,
    }
    const window = isWindowShort && widensWindow && { deduplication_seconds: retries }
    if (!(await deed.run(() => put({ webhook, ...window })))) return
    secrets = ['', '']
    told.say(language.text.settings.saved)
  }

  async function close() {
    await put({ webhook: undefined })
    return text.closed
  }
</script>

<form onsubmit={save}>
  <Field label={text.sender} help={text.schemes[scheme][1]}>
    <select bind:value={scheme}>
      {#each Object.entries(text.schemes) as [value, [name]] (value)}
        <option {value}>{name}</option>
      {/each}
    </select>
  </Field>
  {#if scheme === 'hmac'}
    <div class="fields">
      {#each Object.entries(text.hmac) as [name, [label, example]] (name)}
        {const field = $derived(name as HmacField)}
        <Field {label}>
          {#if CHOICES[field]}
            <select bind:value={hmac[field]}>
              {#each CHOICES[field] as choice (choice)}<option>{choice}</option>{/each}
            </select>
          {:else}
            <input
              class="mono"
              bind:value={hmac[field]}
              placeholder={example}
              required={field === 'header'}
              autocomplete="off"
              spellcheck="false"
            />
          {/if}
        </Field>
      {/each}
    </div>
  {/if}
  <div class="fields">
    <Field label={text.secret} help={keepsSecrets ? text.secretKept : text.secretHelp}>
      <input
        type="password"
        bind:value={secrets[0]}
        required={!keepsSecrets || secrets[1] !== ''}
        autocomplete="new-password"
      />
    </Field>
    <Field label={text.oldSecret} help={text.oldSecretHelp}>
      <input type="password" bind:value={secrets[1]} autocomplete="new-password" />
    </Field>
  </div>
  {#if isWindowShort}
    <label class="row">
      <input type="checkbox" bind:checked={widensWindow} />{text.window(duration(retries))}
    </label>
  {/if}
  <Denial {right} />
  {#if deed.problem}<Refusal problem={deed.problem} />{/if}
  <div class="row wrap">
    <button class="button main" disabled={isLocked}>
      {topic.webhook ? language.text.actions.save : text.open}
    </button>
    {#if topic.webhook}
      <button
        type="button"
        class="button danger"
        disabled={isLocked}
        onclick={() => (isClosing = true)}
      >
        {text.close}
      </button>
    {/if}
  </div>
</form>

{#if isClosing}
  <Confirm
    title={text.close}
    why={text.closeWhy}
    submit={text.close}
    run={close}
    onclose={() => (isClosing = false)}
  />
{/if}

<style>
  form,
  .fields {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 14px 16px;
  }

  .fields {
    grid-template-columns: repeat(auto-fit, minmax(min(200px, 100%), 1fr));
  }
</style>
