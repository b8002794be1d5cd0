<script lang="ts">
  // What the broker watches by itself, who is told, and what it has said.
  import { language } from '../language.svelte'
  import { alarmsText } from '../text/alarms'
  import { router } from '../route.svelte'
  import Tabs from '../ui/Tabs.svelte'
  import Firing from './alarm/Firing.svelte'
  import Log from './alarm/Log.svelte'
  import Notifiers from './alarm/Notifiers.svelte'
  import Rules from './alarm/Rules.svelte'
  import Silences from './alarm/Silences.svelte'

  const text = $derived(alarmsText())
  const tab = $derived(router.now.query.get('tab') ?? 'firing')
</script>

<h1>{language.text.nav.alarms}</h1>
<Tabs
  tabs={[
    ['firing', text.firing],
    ['rules', text.rules],
    ['notifiers', text.notifiers],
    ['silences', text.silences],
    ['log', text.log],
  ]}
/>
{#if tab === 'rules'}
  <Rules />
{:else if tab === 'notifiers'}
  <Notifiers />
{:else if tab === 'silences'}
  <Silences />
{:else if tab === 'log'}
  <Log />
{:else}
  <Firing />
{/if}

<style>
  h1 {
    margin-bottom: 8px;
  }
</style>
