<script lang="ts">
  // Creates, edits or deletes a named resource. `children` are the fields other than its name.
  import type { Snippet } from 'svelte'
  import type { HTMLInputAttributes } from 'svelte/elements'

  import { Deed } from '../deed.svelte'
  import { language } from '../language.svelte'
  import Project from '../project/Project.svelte'
  import { told } from '../told.svelte'
  import Confirm from './Confirm.svelte'
  import Dialog from './Dialog.svelte'
  import Field from './Field.svelte'

  interface Props {
    /** The kind's key in a project file, such as `users`. */
    section: string
    /** The resource as it was when the dialog opened; `undefined` for a new one. */
    before?: { name: string }
    name: string
    nameField?: {
      label?: string
      help?: string
      input?: Pick<HTMLInputAttributes, 'inputmode' | 'placeholder'>
    }
    /** The title while the resource is new. */
    create: string
    /** Stores the resource. */
    put: () => Promise<unknown>
    /** With `why`, deleting needs a confirmation. */
    removal?: { title: string; why?: string; run: () => Promise<unknown> }
    submit?: string
    deed?: Deed
    isReady?: boolean
    isWide?: boolean
    onclose: () => void
    onsaved?: () => void
    children: Snippet
    /** Controls beside the delete button. */
    actions?: Snippet
  }

  let {
    section,
    before,
    name = $bindable(),
    nameField,
    create,
    put,
    removal,
    submit,
    deed = new Deed(),
    isReady = true,
    isWide,
    onclose,
    onsaved = onclose,
    children,
    actions,
  }: Props = $props()

  let isConfirming = $state(false)

  async function save() {
    if (!(await deed.run(put))) return
    told.say(language.text.settings.saved)
    onsaved()
  }

  async function remove() {
    const [message, close] = [language.text.queues.deleted(name), onclose]
    await removal?.run()
    close()
    return message
  }

  function askToRemove() {
    if (removal?.why) isConfirming = true
    else void deed.run(async () => told.say(await remove()))
  }
</script>

<Dialog
  title={before?.name ?? create}
  {submit}
  {deed}
  isReady={name !== '' && isReady}
  {isWide}
  {onclose}
  onsubmit={save}
>
  {#if before}
    <Project {section} resource={before} />
  {:else}
    <Field label={nameField?.label ?? language.text.queues.name} help={nameField?.help}>
      <input
        bind:value={name}
        required
        autocomplete="off"
        spellcheck="false"
        inputmode={nameField?.input?.inputmode}
        placeholder={nameField?.input?.placeholder}
      />
    </Field>
  {/if}
  {@render children()}
  {#if actions || (before && removal)}
    <div class="row spread wrap">
      {@render actions?.()}
      {#if before && removal}
        <button type="button" class="button small danger" onclick={askToRemove}>
          {removal.title}
        </button>
      {/if}
    </div>
  {/if}
</Dialog>

{#if isConfirming && removal?.why}
  <Confirm
    title={removal.title}
    why={removal.why}
    {name}
    submit={language.text.actions.remove}
    run={remove}
    onclose={() => (isConfirming = false)}
  />
{/if}
