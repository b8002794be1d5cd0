<script lang="ts">
  // Stores a version of a plugin. What the file is and may do is shown before.
  import { call, type Schemas } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import { bytes, language } from '../../language.svelte'
  import { open } from '../../route.svelte'
  import { pluginText } from '../../text/plugins'
  import Dialog from '../../ui/Dialog.svelte'
  import Field from '../../ui/Field.svelte'
  import Refusal from '../../ui/Refusal.svelte'
  import { COMPILING } from './catalog'
  import Sheet from './Sheet.svelte'

  let { plugin = '', onclose }: { plugin?: string; onclose: () => void } = $props()

  const headers = { 'content-type': 'application/wasm' }

  const text = $derived(pluginText())
  const deed = new Deed()
  const look = new Deed()

  // svelte-ignore state_referenced_locally
  let name = $state(plugin)
  let version = $state('1.0.0')
  let file = $state.raw<File>()
  let component = $state.raw<Schemas['Component']>()

  async function choose(chosen: File | undefined) {
    file = chosen
    component = undefined
    if (!chosen) return
    if (!name) name = chosen.name.replace(/\.wasm$/, '')
    await look.run(async () => {
      component = await call('post', '/v1/plugins/check', {
        body: chosen,
        headers,
        patience: COMPILING,
        isQuestion: true,
      })
    })
  }

  async function upload() {
    const path = { plugin: name, version }
    const isDone = await deed.run(() =>
      call('put', '/v1/plugins/{plugin}/versions/{version}', {
        path,
        before: 'any',
        body: file,
        headers,
        patience: COMPILING,
      }),
    )
    if (!isDone) return
    onclose()
    open(['plugins', name], { version })
  }
</script>

<Dialog
  title={text.upload}
  submit={deed.isBusy ? text.compiling : text.store}
  {deed}
  isReady={component !== undefined && name !== '' && version !== ''}
  {onclose}
  onsubmit={upload}
>
  <Field label={text.file} help={file ? bytes(file.size) : text.fileHelp}>
    <input
      type="file"
      disabled={look.isBusy}
      accept=".wasm,application/wasm"
      onchange={(event) => choose(event.currentTarget.files?.[0])}
    />
  </Field>
  {#if look.problem}<Refusal problem={look.problem} />{/if}
  {#if component}<Sheet {component} />{/if}
  <div class="pair">
    <Field label={language.text.queues.name}>
      <input bind:value={name} required autocomplete="off" spellcheck="false" />
    </Field>
    <Field label={text.version}>
      <input bind:value={version} required autocomplete="off" spellcheck="false" />
    </Field>
  </div>
</Dialog>

<style>
  .pair {
    display: grid;
    grid-template-columns: 2fr 1fr;
    gap: 16px;
  }
</style>
