<script lang="ts">
  // What a plugin has printed in a trial or preview. The broker keeps it out of the plugin's log.
  import type { Schemas } from '../../api/client'
  import { whole } from '../../language.svelte'
  import { pluginText } from '../../text/plugins'

  let { printed }: { printed?: Schemas['Printed'] } = $props()

  const text = $derived(pluginText())
</script>

{#if printed?.lines.length}
  <div>
    <p class="small muted">{text.printed}</p>
    <pre>{printed.lines.map((line) => line.text).join('\n')}</pre>
    {#if printed.omitted}<p class="small muted">{text.furtherLines(whole(printed.omitted))}</p>{/if}
  </div>
{/if}

<style>
  pre {
    white-space: pre-wrap;
    overflow-wrap: anywhere;
  }
</style>
