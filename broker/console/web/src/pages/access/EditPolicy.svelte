<script lang="ts">
  import { call, indented, RawJson, type Schemas } from '../../api/client'
  import { configOf } from '../../api/merge'
  import { language } from '../../language.svelte'
  import { accessText } from '../../text/access'
  import { isJson } from '../../ui/Compose.svelte'
  import Field from '../../ui/Field.svelte'
  import ResourceDialog from '../../ui/ResourceDialog.svelte'

  let { policy, onclose }: { policy?: Schemas['Policy']; onclose: () => void } = $props()

  const EXAMPLE = {
    statements: [{ actions: ['queue:receive', 'queue:ack'], resources: ['queue/orders-*'] }],
  }

  const text = $derived(accessText())

  // A refresh of the list must not overwrite the form.
  // svelte-ignore state_referenced_locally
  const before = policy
  let name = $state(before?.name ?? '')
  let json = $state(indented(before ? configOf(before) : EXAMPLE))
  const path = $derived({ policy: name })

  const put = () => call('put', '/v1/policies/{policy}', { path, before, body: new RawJson(json) })
  const remove = () => call('delete', '/v1/policies/{policy}', { path })
</script>

<ResourceDialog
  section="policies"
  {before}
  bind:name
  nameField={{ input: { placeholder: 'billing' } }}
  create={text.newPolicy}
  {put}
  removal={{ title: text.deletePolicy, why: text.deletePolicyWhy, run: remove }}
  isReady={isJson(json)}
  isWide
  {onclose}
>
  <Field
    label={text.statements}
    help={isJson(json) ? text.statementsHelp : language.text.settings.broken}
  >
    <textarea bind:value={json} rows="14" spellcheck="false"></textarea>
  </Field>
</ResourceDialog>
