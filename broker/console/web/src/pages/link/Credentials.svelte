<script lang="ts">
  // The write-only credentials of a link.
  import { linkText } from '../../text/links'
  import Field from '../../ui/Field.svelte'

  interface Props {
    /** Whether the remote system takes a token instead of an access key. */
    isToken: boolean
    isStored: boolean
    /** Whether the URLs or the CA changed: stored credentials never go to another server. */
    hasMoved: boolean
  }

  let { isToken, isStored, hasMoved }: Props = $props()

  const text = $derived(linkText())
  const fields = $derived(
    isToken ? (['token'] as const) : (['key_id', 'secret', 'session_token'] as const),
  )
  let typed = $state({ token: '', key_id: '', secret: '', session_token: '' })
  let isRemoved = $state(false)
  const filled = $derived(fields.filter((field) => typed[field].trim()))
  const isRequired = $derived(filled.length > 0 || (isStored && hasMoved))

  /** The credentials for a request: `undefined` keeps the stored ones, and `{}` removes them. */
  export function value(): Record<string, string> | undefined {
    if (isRemoved) return {}
    if (filled.length === 0) return undefined
    return Object.fromEntries(filled.map((field) => [field, typed[field].trim()]))
  }
</script>

{#if !isRemoved}
  {#each fields as field, at (field)}
    {const help = $derived(hasMoved ? text.credentialsAgain : text.credentialsKept)}
    <Field label={text.credentials[field]} help={isStored && at === 0 ? help : ''}>
      <!-- `new-password` keeps the browser from filling in the console's own token. -->
      <input
        type={field === 'key_id' ? 'text' : 'password'}
        bind:value={typed[field]}
        required={isRequired && field !== 'session_token'}
        autocomplete="new-password"
        spellcheck="false"
      />
    </Field>
  {/each}
{/if}
{#if isStored}
  <label class="row">
    <input type="checkbox" bind:checked={isRemoved} />{text.removeCredentials}
  </label>
{/if}
